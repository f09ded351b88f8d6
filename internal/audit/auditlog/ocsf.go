package auditlog

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// This file maps records to the Open Cybersecurity Schema Framework: https://schema.ocsf.io/1.1.0/.

const ocsfVersion = "1.1.0"

// An ocsfClass is an event class. The thousands of its id are its category.
type ocsfClass struct {
	id   int
	name string
}

var (
	accountChange    = ocsfClass{3001, "Account Change"}
	authentication   = ocsfClass{3002, "Authentication"}
	entityManagement = ocsfClass{3004, "Entity Management"}
	userAccess       = ocsfClass{3005, "User Access Management"}
	groupManagement  = ocsfClass{3006, "Group Management"}
	apiActivity      = ocsfClass{6003, "API Activity"}
)

var ocsfCategories = map[int]string{3: "Identity & Access Management", 6: "Application Activity"}

type ocsfActivity struct {
	class ocsfClass
	id    int
	name  string
}

// ocsfOther is the value of each enumeration for what it does not list.
const ocsfOther = 99

// ocsfActivities has the actions for which OCSF has an activity. The rest are "other" activities of entity management.
var ocsfActivities = map[auditevent.Action]ocsfActivity{
	auditevent.LoginSuccess: {authentication, 1, "Logon"}, auditevent.LoginFailure: {authentication, 1, "Logon"},
	auditevent.LoginPending: {authentication, ocsfOther, string(auditevent.LoginPending)},
	auditevent.AccessGrant:  {userAccess, 1, "Assign Privileges"}, auditevent.AccessRemove: {userAccess, 2, "Revoke Privileges"},
	auditevent.AccessJoin: {groupManagement, 3, "Add User"}, auditevent.AccessLeave: {groupManagement, 4, "Remove User"},
	auditevent.AccessSuspend: {accountChange, 5, "Disable"}, auditevent.AccessResume: {accountChange, 2, "Enable"},
	auditevent.PolicyCreate: {entityManagement, 1, "Create"}, auditevent.PolicyUpdate: {entityManagement, 3, "Update"},
	auditevent.PolicyDelete: {entityManagement, 4, "Delete"},
	auditevent.ConfigWrite:  {entityManagement, 3, "Update"}, auditevent.ConfigDelete: {entityManagement, 4, "Delete"},
}

var ocsfOperations = map[string]ocsfActivity{
	"create": {apiActivity, 1, "Create"}, "read": {apiActivity, 2, "Read"}, "list": {apiActivity, 2, "Read"}, "scan": {apiActivity, 2, "Read"},
	"update": {apiActivity, 3, "Update"}, "patch": {apiActivity, 3, "Update"}, "delete": {apiActivity, 4, "Delete"},
}

type object = map[string]any

// ocsfOf returns an OCSF event for each event of a record, or one API activity if it has none. node is the name of its node.
func ocsfOf(r audit.Brief, node string) (all []object) {
	for i, e := range r.Events {
		activity := cmp.Or(ocsfActivities[e.Action], ocsfActivity{entityManagement, ocsfOther, string(e.Action)})
		if activity.class == userAccess && e.Kind == auditevent.Group {
			activity.class = groupManagement // its first two activities are the same
		}
		o := ocsfBase(r, node, i, activity)
		o["message"] = cmp.Or(e.Actor, anonymous) + " " + e.String()
		o["metadata"].(object)["event_code"], o["unmapped"].(object)["event"] = e.Action, e
		describeTarget(o, activity.class, r, e)
		all = append(all, o)
	}
	if all != nil {
		return all
	}
	o := ocsfBase(r, node, 0, cmp.Or(ocsfOperations[r.Operation], ocsfActivity{apiActivity, ocsfOther, r.Operation}))
	o["message"] = strings.TrimSpace(cmp.Or(r.Caller(), anonymous) + " " + r.Operation + " " + r.Path)
	o["api"] = object{"operation": r.Operation, "request": object{"uid": r.RequestID}}
	o["src_endpoint"] = endpointOf(r, node)
	if r.Path != "" {
		o["resources"] = []object{{"name": r.Path}}
	}
	return []object{o}
}

const anonymous = "anonymous"

// ocsfBase returns the attributes that all classes share. n numbers the events of a record.
func ocsfBase(r audit.Brief, node string, n int, a ocsfActivity) object {
	metadata := object{"version": ocsfVersion, "product": object{"name": "Conclave", "vendor_name": "Conclave"}, "log_name": "audit",
		"log_provider": node, "uid": fmt.Sprintf("%s-%d-%d", r.Node, r.Seq, n), "correlation_uid": r.RequestID}
	if a.class != apiActivity {
		metadata["profiles"] = []string{"host"} // it gives these classes their actor
	}
	unmapped := object{}
	for name, value := range map[string]string{"path": r.Path, "address": r.Remote, "reason": r.Reason, "policy": PolicyOf(r), "outcome": r.Outcome} {
		if value != "" {
			unmapped[name] = value
		}
	}
	o := object{"time": r.Time.UnixMilli(), "metadata": metadata, "unmapped": unmapped, "severity_id": 1, "severity": "Informational",
		"category_uid": a.class.id / 1000, "category_name": ocsfCategories[a.class.id/1000], "class_uid": a.class.id, "class_name": a.class.name,
		"activity_id": a.id, "activity_name": a.name, "type_uid": a.class.id*100 + a.id,
		"actor": object{"user": object{"name": cmp.Or(r.Caller(), anonymous)}}}
	switch audit.Outcome(r.Outcome) {
	case audit.OutcomeOK:
		o["status_id"], o["status"] = 1, "Success"
	case audit.OutcomeDenied, audit.OutcomeFailed:
		o["status_id"], o["status"], o["status_detail"] = 2, "Failure", r.Error
	default:
		o["status_id"], o["status"] = 0, "Unknown"
	}
	return o
}

// endpointOf returns the client, or the node for what the cluster did by itself.
func endpointOf(r audit.Brief, node string) object {
	if r.Remote == "" {
		return object{"name": node}
	}
	return object{"ip": r.Remote}
}

// describeTarget adds the attributes that a class requires.
func describeTarget(o object, class ocsfClass, r audit.Brief, e auditevent.Event) {
	user := object{"name": e.Target, "type_id": 1, "type": "User"}
	if e.Kind != auditevent.User {
		user["type_id"], user["type"] = ocsfOther, e.Kind
	}
	switch {
	case class == authentication:
		if e.Kind != auditevent.User {
			user = object{"name": anonymous, "type_id": 0, "type": "Unknown"}
		}
		o["user"], o["service"] = user, (object{"name": "Conclave"})
		if r.Remote != "" {
			o["src_endpoint"] = endpointOf(r, "")
		}
	case class == accountChange:
		o["user"] = user
	case class == userAccess:
		o["user"], o["privileges"] = user, e.Policies
	case class == groupManagement && len(e.Policies) > 0:
		o["group"], o["privileges"] = object{"name": e.Target}, e.Policies
	case class == groupManagement:
		o["group"], o["user"] = object{"name": e.Group}, user
	default:
		o["entity"] = object{"name": cmp.Or(e.Target, r.Path), "type": cmp.Or(e.Kind, auditevent.Path)}
	}
}
