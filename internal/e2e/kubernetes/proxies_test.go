package kubernetes_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

const proxyObjects = `
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: public}, spec: {controller: traefik.io/ingress-controller}}
---
{apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: {name: public}, spec: {controllerName: traefik.io/gateway-controller}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: public}
spec: {gatewayClassName: public, listeners: [{name: https, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: conclave-tls}]}}]}
`

// onMachine starts a script that can reach pods, but can resolve only the proxy's name. It returns what the script has printed so far.
func (o *operator) onMachine(script string) (_ *exec.Cmd, output func() string) {
	log, err := os.CreateTemp(o.dir, "output")
	testserver.Need(o.t, err)
	defer log.Close()
	cmd := exec.Command("unshare", "--mount", "bash", "-ec", "mount --bind hosts /etc/hosts; mount --bind /dev/null /etc/resolv.conf; "+script)
	cmd.Dir, cmd.Stdout, cmd.Stderr = o.dir, log, log
	cmd.Env = []string{"PATH=" + o.dir + ":" + os.Getenv("PATH"), "HOME=" + o.dir, "SSL_CERT_FILE=tls.crt", "CURL_CA_BUNDLE=tls.crt"}
	testserver.Need(o.t, o.Machine.Start(cmd))
	o.t.Cleanup(func() { testserver.Kill(cmd) })
	return cmd, func() string {
		text, err := os.ReadFile(log.Name())
		testserver.Need(o.t, err)
		return string(text)
	}
}

func (o *operator) asUser(script string) error {
	cmd, output := o.onMachine(script)
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%s: %w\n%s", script, err, output())
	}
	return nil
}

// relayAPIServer writes the file proxy.kubeconfig, with which a program on the machine reaches the API server.
func (o *operator) relayAPIServer() {
	port, err := o.Machine.Listen(o.t.Context(), 6443)
	testserver.Need(o.t, err)
	o.t.Cleanup(func() { testserver.Need(o.t, port.Close()) })
	forward := func(to, from net.Conn) { _, _ = io.Copy(to, from); _ = to.Close() } // the client reports failures
	go func() {
		for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
			if server, err := net.Dial("tcp", o.Address()); err == nil {
				go forward(conn, server)
				go forward(server, conn)
			}
		}
	}()
	o.run("kubectl config view --flatten >proxy.kubeconfig && kubectl --kubeconfig proxy.kubeconfig config set-cluster test " +
		"--tls-server-name localhost --server https://" + port.Addr().String())
}

// throughProxy runs Traefik, and uses the web UI, HTTP, the CLI and a watch through it.
func (o *operator) throughProxy(value, flags string) {
	proxy, log := o.onMachine("KUBECONFIG=proxy.kubeconfig exec traefik --global.checkNewVersion=false --entryPoints.https.address=:443 " + flags)
	defer func() { testserver.Kill(proxy); o.t.Log(log()) }()
	testwait.For(o.t, "the proxy serves", func(context.Context) error { return o.asUser("curl -fsS https://secrets.example.org/v1/sys/health") })
	testserver.Need(o.t, o.asUser(`curl -sSL https://secrets.example.org/ui/ | grep -c '<html'
		conclave login https://secrets.example.org token <root`))
	application, output := o.onMachine(`exec conclave run --watch app/db -- sh -c 'echo "user $USER"; exec sleep 600'`)
	testwait.Contains(o.t, "the application starts", "user ", output)
	testserver.Need(o.t, o.asUser("conclave kv put app/db user="+value+" && conclave backup save "+value+".snap"))
	testserver.Need(o.t, o.asUser("conclave share create app/db --field user | grep ^https://secrets.example.org/ && conclave status | grep 'public URL'"))
	testserver.Need(o.t, o.asUser("conclave audit query --path app/db | grep secret/data/app/db"))
	if got := testwait.Contains(o.t, "the application restarts", "user "+value, output); strings.Contains(got, "stale") {
		o.t.Errorf("the watch was interrupted:\n%s", got)
	}
	testserver.Need(o.t, application.Process.Signal(os.Interrupt))
	_ = application.Wait() // it reports the signal
}

func TestProxiesAndOwnCertificate(t *testing.T) {
	testenv.Program(t, "traefik")
	o := newOperator(t, "")
	o.install(3, "--set unseal.keySecret=")
	o.write("root", o.root)
	o.write("hosts", "127.0.0.1 secrets.example.org\n")
	o.write("proxy.yaml", "---"+proxyObjects)
	o.write("transport.yaml", "http: {serversTransports: {conclave: {serverName: conclave.conclave.svc, rootCAs: [ca.pem]}}}")
	testserver.Need(t, os.Symlink(o.binary, filepath.Join(o.dir, "conclave")))
	o.run(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt -subj /CN=secrets.example.org \
		-addext subjectAltName=DNS:secrets.example.org,DNS:conclave.conclave.svc && kubectl create secret tls conclave-tls --cert tls.crt --key tls.key`)
	o.run("kubectl create --filename " + filepath.Join(os.Getenv("CONCLAVE_TEST_TOOLS"), "gateway-api"))
	testwait.Until(t, "the Gateway API is served", func() bool {
		_, code := o.try("kubectl wait crd --all --for condition=Established && kubectl apply --filename proxy.yaml")
		return code == 0
	})
	o.relayAPIServer()

	o.follow(publishPage, "Publish the cluster through a Gateway")
	o.throughProxy("gateway", "--providers.kubernetesGateway")
	o.restartsNoPod(func() {
		o.follow(publishPage, "Publish the cluster through an Ingress", `--set-json 'service.annotations={"traefik.ingress.kubernetes.io/service.serversscheme": "https",
			"traefik.ingress.kubernetes.io/service.serverstransport": "conclave@file"}'`)
		o.throughProxy("ingress", "--providers.kubernetesIngress --providers.file.filename=transport.yaml --entryPoints.https.http.tls")
	})

	testmanual.Open(t, publishPage).Section("Use your own certificate").Block("yaml").Save(testmanual.Unix, o.dir, "values.yaml")
	o.run("helm uninstall conclave") // so that no peer unseals the new pods
	testwait.Until(t, "the pods are gone", func() bool { return len(o.Pods()) == 0 })
	o.run("helm install conclave ./deploy/helm/conclave --set image.tag=1.3.0 --values values.yaml")
	o.awaitStarted()
	for i := range 3 {
		o.run(fmt.Sprintf("kubectl exec -i conclave-%d -- conclave operator unseal", i))
	}
	o.run("cp tls.crt ca.pem")
	testwait.For(t, "the Service has the new certificate", o.readsFirstSecret)
}
