package testkubelet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"time"

	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	utilexec "k8s.io/utils/exec"
)

// serveKubelet serves "kubectl exec" and "kubectl logs", and returns the port.
func (c *Cluster) serveKubelet() int {
	mux := http.NewServeMux()
	mux.HandleFunc("/containerLogs/{namespace}/{pod}/{container}", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, c.pod(r.PathValue("pod")).output())
	})
	mux.HandleFunc("/exec/{namespace}/{pod}/{container}", func(w http.ResponseWriter, r *http.Request) {
		options, err := remotecommand.NewOptions(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		remotecommand.ServeExec(w, r, c.pod(r.PathValue("pod")), "", "", "", r.URL.Query()["command"], options, time.Hour, time.Minute,
			remotecommand.SupportedStreamingProtocols)
	})
	server := httptest.NewTLSServer(mux)
	c.t.Cleanup(server.Close)
	return server.Listener.Addr().(*net.TCPAddr).Port
}

// ExecInContainer implements remotecommand.Executor, without a terminal.
func (p *pod) ExecInContainer(ctx context.Context, _, _, _ string, words []string, in io.Reader, out, errs io.WriteCloser, _ bool,
	_ <-chan remotecommand.TerminalSize, _ time.Duration) error {
	env := p.env.Load()
	if env == nil {
		return errors.New("the container is not running")
	} else if words[0] != "conclave" {
		return fmt.Errorf("%s: %w", words[0], exec.ErrNotFound)
	}
	cmd := p.command(ctx, *env, words[1:])
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, out, errs
	if err := p.host.Start(cmd); err != nil {
		return err
	}
	err := cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return utilexec.CodeExitError{Err: err, Code: exit.ExitCode()}
	}
	return err
}
