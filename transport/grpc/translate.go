package grpc

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// requestOf translates the request of a routed method. It removes the fields from the message that are not sent as the body or the query.
func requestOf(route *conclavev1.Route, request proto.Message) (_ *core.Request, err error) {
	m := request.ProtoReflect()
	call := &conclavev1.CallPathRequest{Verb: route.Verb}
	if call.Path, err = takePath(route, m); err != nil {
		return nil, err
	}
	for _, name := range []protoreflect.Name{"read", "write"} {
		moveField(name, m, call.ProtoReflect())
	}
	switch route.Verb {
	case conclavev1.Verb_VERB_WRITE:
		if call.Body, err = (protojson.MarshalOptions{UseProtoNames: true}).Marshal(request); err != nil {
			return nil, invalid("send text as UTF-8, and durations within their range", "the request cannot be encoded")
		}
	case conclavev1.Verb_VERB_READ:
		call.Parameters = map[string]*conclavev1.PathParameter{}
		for f, value := range m.Range {
			call.Parameters[string(f.Name())] = &conclavev1.PathParameter{Values: []string{value.String()}}
		}
	}
	q, err := readCall(call)
	if err == nil {
		q.MountTypes = route.MountTypes
	}
	return q, err
}

// takePath fills in the variables of a route's path, and removes their fields from the request.
func takePath(route *conclavev1.Route, request protoreflect.Message) (string, error) {
	segments := strings.Split(route.Path, "/")
	for i, segment := range segments {
		name, ok := engine.Variable(segment)
		if !ok {
			continue
		}
		f := request.Descriptor().Fields().ByName(protoreflect.Name(name))
		value := request.Get(f).String()
		request.Clear(f)
		switch {
		case name == "mount" && value == "":
			value = route.MountTypes[0]
		case name == "mount":
			value = strings.TrimSuffix(value, "/")
		case value == "":
			return "", invalid("set that field", "%s is empty", name)
		case strings.Contains(value, "/"): // it would select another route
			return "", invalid("send only the name, and the path of the mount in the field mount", "%s contains a slash", name)
		}
		segments[i] = value
	}
	return strings.Join(segments, "/"), nil
}

// moveField moves a field to another message, if it is set and both messages have it.
func moveField(name protoreflect.Name, from, to protoreflect.Message) {
	source, target := from.Descriptor().Fields().ByName(name), to.Descriptor().Fields().ByName(name)
	if source != nil && target != nil && from.Has(source) {
		to.Set(target, from.Get(source))
		from.Clear(source)
	}
}

// envelope names the parts of a reply, other than its data, that a routed method's response may have.
var envelope = []protoreflect.Name{"auth", "lease_id", "lease_duration", "renewable", "warnings", "index"}

// fill translates a reply into the response of a routed method. A failure that the response cannot express becomes an
// error, because the client would take the empty fields for a result.
func fill(response proto.Message, reply *core.Reply) error {
	switch {
	case reply.Missing:
		return fault.Refuse(conclavev1.Reason_REASON_NOT_FOUND, "the object does not exist", "")
	case reply.Waits: // the stored reply to an HTTP request with the same idempotency key
		return fault.Refuse(conclavev1.Reason_REASON_DENIED, strings.Join(reply.Warnings, " "), "")
	}
	if worded, ok := reply.Data.(engine.Typed); ok {
		reply.Data = worded.Typed()
	}
	out, err := encodeReply(reply)
	if err != nil {
		return err
	}
	if out.Data != nil {
		data, err := withTimes(out.Data, response.ProtoReflect().Descriptor().Fields())
		if err != nil || (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, response) != nil {
			return fmt.Errorf("the response does not fit into %T", response) // the decoders' errors may quote the response
		}
	}
	for _, name := range envelope {
		moveField(name, out.ProtoReflect(), response.ProtoReflect())
	}
	return checkBatch(response.ProtoReflect(), out.Data)
}

// checkBatch returns an error if a response has the results of a batch, and its route's data marks an item as failed.
// The route rejects such a batch itself, but the stored reply to an HTTP request with the same idempotency key can have one.
// A field for the item's error would not do, because clients that were generated without it would ignore it.
func checkBatch(response protoreflect.Message, data []byte) error {
	if f := response.Descriptor().Fields().ByName("batch_results"); f == nil || !response.Has(f) {
		return nil
	}
	var batch struct {
		Results []struct{ Error string } `json:"batch_results"`
	}
	if json.Unmarshal(data, &batch) != nil {
		return errors.New("the results of a batch cannot be decoded") // the decoder's error may quote them
	}
	for i, result := range batch.Results {
		if result.Error != "" {
			return invalid("send a new request without that item, or use Paths.Call, which returns the error of each item",
				"item %d of %d failed: %s", i+1, len(batch.Results), result.Error)
		}
	}
	return nil
}

// withTimes rewrites the numbers of seconds in a JSON object as text, where its message has a Duration or a Timestamp. Zero means unset.
func withTimes(data []byte, fields protoreflect.FieldDescriptors) ([]byte, error) {
	var object map[string]json.RawMessage
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Message() == nil || f.Message().FullName().Parent() != "google.protobuf" {
			continue
		}
		if object == nil {
			if err := json.Unmarshal(data, &object); err != nil {
				return nil, err
			}
		}
		name := string(f.Name())
		switch seconds, err := strconv.ParseInt(string(object[name]), 10, 64); {
		case err != nil: // it is absent, or text already
		case seconds == 0:
			delete(object, name)
		case f.Message().Name() == "Duration":
			object[name] = fmt.Appendf(nil, `"%ds"`, seconds)
		default:
			object[name] = fmt.Appendf(nil, "%q", time.Unix(seconds, 0).UTC().Format(time.RFC3339))
		}
	}
	if object == nil {
		return data, nil
	}
	return json.Marshal(object)
}
