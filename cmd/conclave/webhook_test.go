package main

import (
	"context"
	"net"
	"os/exec"
	"strconv"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// startWebhook starts the example database webhook, which keeps its users in a file. It sets WEBHOOK to its URL and WEBHOOK_PID
// to its process ID: webhook FILE.
func startWebhook(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: webhook FILE")
	}
	program := ts.MkAbs("webhook")
	out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", program,
		"github.com/conclave-secrets/conclave/engine/database/webhook/example").CombinedOutput()
	if err != nil {
		ts.Fatalf("building the service: %v\n%s", err, out)
	}
	free, err := testport.Free(1)
	ts.Check(err)
	service := exec.Command(program, "-listen", free[0], "-file", ts.MkAbs(args[0]))
	ts.Check(service.Start())
	ts.Defer(func() {
		_ = service.Process.Kill()
		_ = service.Wait() // it reports that it was killed
	})
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	ts.Check(testwait.Poll(ctx, func(context.Context) error {
		c, err := net.Dial("tcp", free[0])
		if err != nil {
			return err
		}
		return c.Close()
	}))
	ts.Setenv("WEBHOOK", "http://"+free[0]+"/")
	ts.Setenv("WEBHOOK_PID", strconv.Itoa(service.Process.Pid))
}
