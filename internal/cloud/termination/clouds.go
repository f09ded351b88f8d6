package termination

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// aws queries IMDSv2 for a spot interruption and for the auto-scaling target lifecycle state. Each path returns 404 unless it
// applies.
func aws(ctx context.Context, at Place) (found []Notice, err error) {
	token, err := metadata{at.Address, "X-aws-ec2-metadata-token-ttl-seconds", "60"}.request(ctx, http.MethodPut, "/latest/api/token")
	if err != nil {
		return nil, err
	}
	service := metadata{at.Address, "X-aws-ec2-metadata-token", token}
	var spot struct{ Action, Time string }
	if err := service.getJSON(ctx, "/latest/meta-data/spot/instance-action", &spot); err != nil && !errors.Is(err, errAbsent) {
		return nil, err
	}
	if spot.Action == "terminate" || spot.Action == "stop" {
		found = append(found, Notice{ID: spot.Action + spot.Time, What: "AWS will " + spot.Action + " this spot instance",
			Final: spot.Action == "terminate", At: parseTime(time.RFC3339, spot.Time)})
	}
	state, err := service.get(ctx, "/latest/meta-data/autoscaling/target-lifecycle-state")
	if err != nil && !errors.Is(err, errAbsent) {
		return nil, err
	}
	if state == "Terminated" || state == "Warmed:Terminated" {
		found = append(found, Notice{ID: state, What: "the auto-scaling group is terminating this instance", Final: true})
	}
	return found, nil
}

// google checks whether the instance is being preempted. The notice is never final: by default the instance stops and keeps its
// disk, and the notice does not say whether it will be deleted instead.
func google(ctx context.Context, at Place) ([]Notice, error) {
	preempted, err := metadata{at.Address, "Metadata-Flavor", "Google"}.get(ctx, "/computeMetadata/v1/instance/preempted")
	switch {
	case err != nil || preempted == "FALSE":
		return nil, err
	case preempted != "TRUE":
		return nil, errors.New("the metadata service's preempted value is neither TRUE nor FALSE")
	}
	return []Notice{{ID: preempted, What: "Google is preempting this machine"}}, nil
}

type azureEvent struct {
	EventID, EventType, NotBefore string
	Resources                     []string
}

// azure reads Scheduled Events, which include the events of other machines in the group. A preempted machine keeps its disk
// unless its eviction policy is Delete. It never approves an event, because that would shorten other programs' time to shut down.
func azure(ctx context.Context, at Place) (found []Notice, err error) {
	service := metadata{at.Address, "Metadata", "true"}
	var scheduled struct{ Events []azureEvent }
	if err := service.getJSON(ctx, "/metadata/scheduledevents?api-version=2020-07-01", &scheduled); err != nil {
		return nil, err
	}
	events := slices.DeleteFunc(scheduled.Events, func(e azureEvent) bool { return e.EventType != "Preempt" && e.EventType != "Terminate" })
	if len(events) == 0 {
		return nil, nil
	}
	var own struct{ Name, EvictionPolicy string }
	if err := service.getJSON(ctx, "/metadata/instance/compute?api-version=2021-02-01", &own); err != nil {
		return nil, err
	}
	if own.Name == "" {
		return nil, errors.New("the metadata service returned no name for this machine")
	}
	for _, e := range events {
		if sliceops.ContainsFold(e.Resources, own.Name) {
			found = append(found, Notice{ID: e.EventID, What: "Azure has scheduled the event " + e.EventType + " for this machine",
				Final: e.EventType == "Terminate" || own.EvictionPolicy == "Delete", At: parseTime(time.RFC1123, e.NotBefore)})
		}
	}
	return found, nil
}

// parseTime parses a time. It returns zero for malformed text, because a notice is valid without a time.
func parseTime(layout, text string) time.Time {
	t, err := time.Parse(layout, text)
	if err != nil {
		return time.Time{}
	}
	return t
}
