package grpc

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-secrets/conclave/internal/format/wholebatch"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A routed method has the option "route" in its .proto file. It needs no code: its request is translated into a request by path, and the
// response back, by the names of their fields. TestRoutedFields checks those names against the routes, and
// TestDroppedFieldsAreReviewed lists what the responses omit.
type routed struct {
	route             *conclavev1.Route
	request, response protoreflect.MessageType
	paths
}

// routeOf returns the route of a method, or nil.
func routeOf(m protoreflect.MethodDescriptor) *conclavev1.Route {
	return proto.GetExtension(m.Options(), conclavev1.E_Route).(*conclavev1.Route)
}

// apiServices returns all services of the public API.
func apiServices() (all []protoreflect.ServiceDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("conclave.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			all = append(all, f.Services().Get(i))
		}
		return true
	})
	return all
}

// registerRouted registers the services whose methods are routed.
func registerRouted(g *grpc.Server, by paths) {
	for _, service := range apiServices() {
		if routeOf(service.Methods().Get(0)) == nil {
			continue
		}
		desc := &grpc.ServiceDesc{ServiceName: string(service.FullName()), Metadata: service.ParentFile().Path()}
		for i := range service.Methods().Len() {
			m := service.Methods().Get(i)
			r := routed{routeOf(m), messageType(m.Input()), messageType(m.Output()), by}
			if m.IsStreamingServer() {
				desc.Streams = append(desc.Streams, grpc.StreamDesc{StreamName: string(m.Name()), ServerStreams: true, Handler: r.watch})
			} else {
				desc.Methods = append(desc.Methods, grpc.MethodDesc{MethodName: string(m.Name()), Handler: r.unary(m)})
			}
		}
		g.RegisterService(desc, nil)
	}
}

func messageType(m protoreflect.MessageDescriptor) protoreflect.MessageType {
	t, err := protoregistry.GlobalTypes.FindMessageByName(m.FullName())
	if err != nil {
		panic(err) // the generated code registers every message
	}
	return t
}

func (r routed) unary(m protoreflect.MethodDescriptor) grpc.MethodHandler {
	info := &grpc.UnaryServerInfo{Server: r, FullMethod: fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())}
	return func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		request := r.request.New().Interface()
		if err := decode(request); err != nil {
			return nil, err
		}
		return intercept(ctx, request, info, r.call)
	}
}

func (r routed) call(ctx context.Context, request any) (any, error) {
	if _, err := r.node.Rooms(); err != nil {
		return nil, err
	}
	q, err := requestOf(r.route, request.(proto.Message))
	if err != nil {
		return nil, err
	}
	reply, err := r.node.Serve(wholebatch.Require(ctx), caller(ctx), *q)
	if err != nil {
		return nil, err
	}
	response := r.response.New().Interface()
	return response, fill(response, reply)
}

// watch serves a routed method that streams. Its events are those of Paths.Watch.
func (r routed) watch(_ any, stream grpc.ServerStream) error {
	request := r.request.New().Interface()
	if err := stream.RecvMsg(request); err != nil {
		return err
	}
	options := &conclavev1.WatchPathRequest{}
	for _, name := range []protoreflect.Name{"after_index", "progress"} {
		moveField(name, request.ProtoReflect(), options.ProtoReflect())
	}
	q, err := requestOf(r.route, request)
	if err != nil {
		return err
	}
	return r.watchRequest(q, options, &grpc.GenericServerStream[any, conclavev1.PathChange]{ServerStream: stream})
}
