package grpc

import (
	"context"
	"testing"

	"google.golang.org/grpc/health"
	"google.golang.org/grpc/metadata"
)

func TestCallsCanRequireReadiness(t *testing.T) {
	s := &Server{health: health.NewServer()}
	for _, header := range []string{readyHeader, "other"} {
		for _, ready := range []bool{false, true} {
			s.SetServing(ready)
			ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(header, "1"))
			_, err := requireReady(s.health)(ctx, nil, nil, func(context.Context, any) (any, error) { return nil, nil })
			if (err != nil) != (header == readyHeader && !ready) {
				t.Errorf("%s, ready: %v: %v", header, ready, err)
			}
		}
	}
}
