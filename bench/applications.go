package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/secret/mask"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// idleProgress measures what progress notifications cost the nodes. The SDK always asks for them, so it uses the generated client.
func idleProgress(ctx context.Context, _ settings, cluster *testprocess.Cluster, r *report) error {
	writer, err := connect(cluster, 1)
	if err != nil {
		return err
	}
	if err := errors.Join(put(ctx, writer[0], 0), writer.close()); err != nil {
		return err
	}
	without, err := idleWatchCost(ctx, cluster, false)
	if err != nil {
		return err
	}
	with, err := idleWatchCost(ctx, cluster, true)
	if err == nil {
		r.add("progress for 10,000 idle watches", with-without, "% of a core",
			fmt.Sprintf("all nodes together: %.1f %% without, and %.1f %% with it; 1,000 connections", without, with)).atMost(5)
	}
	return err
}

// idleWatchCost returns the percentage of a core that all nodes use for a minute, with 1,000 applications that have ten watches each.
func idleWatchCost(ctx context.Context, cluster *testprocess.Cluster, progress bool) (percent float64, _ error) {
	ctx, fail := context.WithCancelCause(metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+cluster.RootToken.Reveal()))
	defer fail(nil)
	tls, err := credentials.NewClientTLSFromFile(cluster.CAFile(), "")
	if err != nil {
		return 0, err
	}
	for i := range 1000 {
		conn, err := grpc.NewClient(cluster.Nodes[i%len(cluster.Nodes)].API, grpc.WithTransportCredentials(tls))
		if err != nil {
			return 0, err
		}
		defer conn.Close()
		var begun sync.WaitGroup
		for range 10 {
			begun.Add(1)
			go func() {
				stream, err := conclavev1.NewSecretsClient(conn).Watch(ctx, &conclavev1.WatchSecretRequest{Path: path(0), Progress: progress})
				if err == nil {
					_, err = stream.Recv()
				}
				for begun.Done(); err == nil; {
					_, err = stream.Recv()
				}
				fail(err)
			}()
		}
		begun.Wait()
	}
	before, err := cluster.Costs()
	if err := errors.Join(err, backoff.Sleep(ctx, time.Minute)); err != nil {
		return 0, err
	}
	after, err := cluster.Costs()
	for i := range after {
		percent += 100 * after[i].Since(before[i]).Processor.Minutes()
	}
	return percent, err
}

// masking measures the filter of "run --mask" with 500 values. They are hexadecimal, like the IDs in the log, and every tenth line has one.
func masking(_ context.Context, _ settings, r *report) error {
	var (
		m              mask.Masker
		log, want, got bytes.Buffer
	)
	value := func(i int) string { return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i))) }
	for i := range 500 {
		m.Add(client.Text(value(i)))
	}
	for i := 500; log.Len() < 100e6; i++ {
		const line = "level=info msg=\"request served\" path=/orders/%d status=200 trace=%s\n"
		printed, shown := value(i), value(i)
		if i%10 == 0 {
			printed, shown = value(i/10%500), "********"
		}
		fmt.Fprintf(&log, line, i, printed)
		fmt.Fprintf(&want, line, i, shown)
	}
	got.Grow(want.Len())
	w, began := m.To(&got), time.Now()
	for chunk := range slices.Chunk(log.Bytes(), 64<<10) {
		if _, err := w.Write(chunk); err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
		return errors.Join(errors.New("the masked output is wrong"), err)
	}
	r.add("masking 500 values", float64(log.Len())/1e6/time.Since(began).Seconds(), "MB/s", "100 MB of log lines").atLeast(50)
	return nil
}
