package testiam

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// An apiError is the code of an error response. "" is success.
type apiError string

const (
	noSuchEntity   apiError = "NoSuchEntity"
	alreadyExists  apiError = "EntityAlreadyExists"
	deleteConflict apiError = "DeleteConflict"
	limitExceeded  apiError = "LimitExceeded"
	invalidToken   apiError = "InvalidClientTokenId"
	invalidAction  apiError = "InvalidAction"
	invalidInput   apiError = "ValidationError"
)

var statuses = map[apiError]int{noSuchEntity: http.StatusNotFound, alreadyExists: http.StatusConflict, deleteConflict: http.StatusConflict,
	limitExceeded: http.StatusConflict, invalidToken: http.StatusForbidden, invalidAction: http.StatusBadRequest, invalidInput: http.StatusBadRequest}

// reject has a canary in its message, which the client must not pass on.
func reject(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<ErrorResponse><Error><Code>%s</Code><Message>cAnArY</Message></Error></ErrorResponse>", code)
}

var stsActions = []string{"GetCallerIdentity", "AssumeRole", "AssumeRoleWithWebIdentity", "GetFederationToken", "GetSessionToken"}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	action := r.Form.Get("Action")
	result, failure := s.execute(action, s.caller(r, slices.Contains(stsActions, action)), r.Form)
	if failure != "" {
		reject(w, statuses[failure], string(failure))
		return
	}
	fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult>%[2]s</%[1]sResult></%[1]sResponse>", action, result)
}

func (s *Server) execute(action, caller string, q url.Values) (string, apiError) {
	if caller == "" && action != "AssumeRoleWithWebIdentity" {
		return "", invalidToken
	}
	if seconds, _ := strconv.Atoi(q.Get("DurationSeconds")); strings.Contains(caller, ":assumed-role/") && seconds > 3600 { // role chaining
		return "", invalidInput
	}
	switch action {
	case "GetCallerIdentity":
		return tag("Arn", caller) + tag("Account", s.Account), ""
	case "AssumeRole", "AssumeRoleWithWebIdentity":
		return s.startSession("arn:aws:sts::"+s.Account+":assumed-role/"+path.Base(q.Get("RoleArn"))+"/"+q.Get("RoleSessionName"), q)
	case "GetFederationToken":
		return s.startSession("arn:aws:sts::"+s.Account+":federated-user/"+q.Get("Name"), q)
	case "GetSessionToken":
		return s.startSession(caller, q)
	case "CreateUser":
		return s.createUser(q)
	case "GetAccessKeyLastUsed":
		if k := s.key(q.Get("AccessKeyId")); k == nil {
			return "", noSuchEntity
		} else if k.Used {
			return tag("AccessKeyLastUsed", tag("LastUsedDate", date(cmp.Or(k.Recorded, k.Created)))), ""
		}
		return tag("AccessKeyLastUsed", ""), ""
	case "ListAttachedGroupPolicies", "ListGroupPolicies", "GetGroupPolicy":
		if group, ok := s.Groups[q.Get("GroupName")]; ok {
			return group.read(action, q)
		}
		return "", noSuchEntity
	}
	if u := s.Users[q.Get("UserName")]; u != nil {
		return s.onUser(action, q.Get("UserName"), u, q)
	}
	return "", noSuchEntity
}

func (s *Server) startSession(arn string, q url.Values) (string, apiError) {
	seconds, err := strconv.Atoi(cmp.Or(q.Get("DurationSeconds"), "3600"))
	ttl := time.Duration(seconds) * time.Second
	if err != nil || ttl < 15*time.Minute || ttl > 36*time.Hour || len(q.Get("Name")) > 32 || len(q.Get("RoleSessionName")) > 64 {
		return "", invalidInput
	}
	k := &Session{ID: s.newID("ASIA"), Secret: s.newID("cAnArY0secret0of0session"), Token: s.newID("cAnArY0token"), ARN: arn,
		Expires: s.now().Add(min(ttl, cmp.Or(s.MaxSession, ttl))), Request: q}
	s.Sessions = append(s.Sessions, k)
	return tag("Credentials", tag("AccessKeyId", k.ID)+tag("SecretAccessKey", k.Secret)+tag("SessionToken", k.Token)+tag("Expiration", date(k.Expires))) +
		tag("AssumedRoleUser", tag("Arn", arn)), ""
}

func (s *Server) createUser(q url.Values) (string, apiError) {
	name := q.Get("UserName")
	if s.Users[name] != nil {
		return "", alreadyExists
	}
	u := s.addUser(name)
	u.Path, u.Boundary = cmp.Or(q.Get("Path"), "/"), q.Get("PermissionsBoundary")
	for field := range q {
		if member, ok := strings.CutSuffix(field, ".Key"); ok {
			u.Tags[q.Get(field)] = q.Get(member + ".Value")
		}
	}
	return s.onUser("GetUser", name, u, q)
}

func (s *Server) onUser(action, name string, u *User, q url.Values) (string, apiError) {
	switch action {
	case "GetUser":
		return tag("User", tag("UserName", name)+tag("UserId", u.ID)+tag("Arn", s.userARN(name))), ""
	case "DeleteUser":
		if len(s.keyIDs(name))+len(u.Groups)+len(u.Attached)+len(u.Inline) > 0 {
			return "", deleteConflict
		}
		delete(s.Users, name)
	case "CreateAccessKey":
		if len(s.keyIDs(name)) >= 2 {
			return "", limitExceeded
		}
		k := s.addKey(name)
		return tag("AccessKey", tag("AccessKeyId", k.ID)+tag("SecretAccessKey", k.Secret)), ""
	case "ListAccessKeys":
		return page(q, "AccessKeyMetadata", s.keyIDs(name), func(id string) string {
			return tag("AccessKeyId", id) + tag("CreateDate", date(s.key(id).Created))
		}), ""
	case "DeleteAccessKey":
		k := s.key(q.Get("AccessKeyId"))
		if k == nil || k.User != name {
			return "", noSuchEntity
		}
		return "", remove(&s.Keys, k)
	case "UpdateAccessKey":
		k := s.key(q.Get("AccessKeyId"))
		if k == nil || k.User != name {
			return "", noSuchEntity
		}
		k.Inactive = q.Get("Status") == "Inactive"
	case "AddUserToGroup":
		if _, ok := s.Groups[q.Get("GroupName")]; !ok {
			return "", noSuchEntity
		}
		u.Groups = append(u.Groups, q.Get("GroupName"))
	case "ListGroupsForUser":
		return page(q, "Groups", u.Groups, func(group string) string { return tag("GroupName", group) }), ""
	case "RemoveUserFromGroup":
		return "", remove(&u.Groups, q.Get("GroupName"))
	case "AttachUserPolicy":
		u.Attached = append(u.Attached, q.Get("PolicyArn"))
	case "DetachUserPolicy":
		return "", remove(&u.Attached, q.Get("PolicyArn"))
	case "PutUserPolicy":
		if q.Get("PolicyDocument") == "" {
			return "", invalidInput
		}
		u.Inline[q.Get("PolicyName")] = q.Get("PolicyDocument")
	case "DeleteUserPolicy":
		if u.Inline[q.Get("PolicyName")] == "" {
			return "", noSuchEntity
		}
		delete(u.Inline, q.Get("PolicyName"))
	default:
		return u.read(action, q)
	}
	return "", ""
}

func (p Policies) read(action string, q url.Values) (string, apiError) {
	switch action {
	case "ListAttachedUserPolicies", "ListAttachedGroupPolicies":
		return page(q, "AttachedPolicies", p.Attached, func(arn string) string { return tag("PolicyArn", arn) }), ""
	case "ListUserPolicies", "ListGroupPolicies":
		return page(q, "PolicyNames", slices.Sorted(maps.Keys(p.Inline)), func(name string) string { return name }), ""
	case "GetGroupPolicy":
		if document, ok := p.Inline[q.Get("PolicyName")]; ok {
			return tag("PolicyDocument", url.PathEscape(document)), ""
		}
		return "", noSuchEntity
	}
	return "", invalidAction
}

// page returns the element at the request's marker.
func page(q url.Values, list string, all []string, member func(string) string) string {
	at, _ := strconv.Atoi(q.Get("Marker")) // "" is the first page
	if at >= len(all) {
		return tag(list, "") + tag("IsTruncated", "false")
	}
	more := at+1 < len(all)
	out := tag(list, tag("member", member(all[at]))) + tag("IsTruncated", strconv.FormatBool(more))
	if more {
		out += tag("Marker", strconv.Itoa(at+1))
	}
	return out
}

func remove[T comparable](list *[]T, element T) apiError {
	i := slices.Index(*list, element)
	if i < 0 {
		return noSuchEntity
	}
	*list = slices.Delete(*list, i, i+1)
	return ""
}

func tag(name, content string) string { return "<" + name + ">" + content + "</" + name + ">" }

func date(t time.Time) string { return t.UTC().Format(time.RFC3339) }
