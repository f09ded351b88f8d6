package testkubelet

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// mounts is a mount namespace, which disappears with the test's process. Its paths are relative to a tmpfs.
type mounts struct{ holder, dir string }

func newMounts(t *testing.T) *mounts {
	dir := t.TempDir()
	holder := exec.Command("unshare", "--mount", "sh", "-c", `mount -t tmpfs tmpfs "$0" && echo && exec cat`, dir)
	_, errIn := holder.StdinPipe()
	out, err := holder.StdoutPipe()
	testserver.Need(t, errors.Join(errIn, err))
	testserver.Background(t, holder)
	_, err = out.Read(make([]byte, 1))
	testserver.Need(t, err)
	return &mounts{strconv.Itoa(holder.Process.Pid), dir}
}

func (m *mounts) outside(path string) string {
	return filepath.Join("/proc", m.holder, "root", m.dir, path)
}

func (m *mounts) run(script string, args ...string) error {
	out, err := exec.Command("nsenter", append([]string{"-t", m.holder, "-m", "sh", "-ec", `cd "$0"; umask 022; ` + script, m.dir}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %q: %w: %s", script, args, err, out)
	}
	return nil
}

// syncClaims gives each claim a file system of its size, and enlarges that on request.
func (c *Cluster) syncClaims() error {
	all, err := get[corev1.PersistentVolumeClaimList](c, core+"persistentvolumeclaims")
	for _, claim := range all.Items {
		size := claim.Spec.Resources.Requests.Storage()
		if size.Equal(*claim.Status.Capacity.Storage()) {
			continue
		}
		if err := c.mounts.run(`[ -d $1 ] || { mkdir $1; mount -t tmpfs -o mode=755 tmpfs $1; }; mount -o remount,size=$2 $1`,
			string(claim.UID), fmt.Sprint(size.Value())); err != nil {
			return err
		}
		status := fmt.Appendf(nil, `{"status": {"phase": "Bound", "capacity": {"storage": %q}}}`, size)
		if _, err := c.send(http.MethodPatch, core+"persistentvolumeclaims/"+claim.Name+"/status", status); err != nil {
			return err
		}
	}
	return err
}

func (c *Cluster) claim(v corev1.Volume) (corev1.PersistentVolumeClaim, error) {
	return get[corev1.PersistentVolumeClaim](c, core+"persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName)
}

func (c *Cluster) hasClaims(p *corev1.Pod) bool {
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim != nil {
			if claim, err := c.claim(v); err != nil || claim.Status.Phase != corev1.ClaimBound || claim.DeletionTimestamp != nil {
				return false
			}
		}
	}
	return true
}

func (p *pod) root() string { return string(p.UID) }

func (p *pod) source(volume string) string { return p.root() + "-" + volume }

// imageFiles returns an archive of the release image's files.
func imageFiles(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "root.tar.gz")
	build := exec.Command("go", "run", "github.com/conclave-secrets/conclave/scripts/release", "-image-root", file)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building the image's files: %v\n%s", err, out)
	}
	return file
}

// mount builds the pod's root directory.
func (p *pod) mount(binary string) error {
	m := p.c.mounts
	err := m.run(`mkdir -p $1; tar -xzpf "$4" -C $1; echo nameserver $3 >$1/etc/resolv.conf; echo 127.0.0.1 localhost >$1/etc/hosts
		mount --bind $1 $1; mount --bind -o ro "$2" $1/usr/bin/conclave`, p.root(), binary, p.c.Machine.Address.String(), p.c.files)
	for _, v := range p.Spec.Volumes {
		source, access := p.source(v.Name), "rw"
		if v.PersistentVolumeClaim != nil {
			claim, errClaim := p.c.claim(v)
			source, err = string(claim.UID), cmp.Or(err, errClaim)
		} else if v.EmptyDir == nil {
			access = "ro"
		}
		for _, at := range p.container().VolumeMounts {
			if at.Name == v.Name && err == nil {
				err = m.run(`install -d -m 2775 -g $4 $1; mkdir -p "$2"; mount --bind -o $3 $1 "$2"`, source, p.root()+at.MountPath, access,
					fmt.Sprint(*p.Spec.SecurityContext.FSGroup))
			}
		}
	}
	return errors.Join(err, m.run(`mount -o remount,bind,ro $1`, p.root()))
}

// project brings the files of Secrets and ConfigMaps up to date. A missing object has none.
func (p *pod) project() {
	for _, v := range p.Spec.Volumes {
		if v.Secret != nil {
			secret, err := get[corev1.Secret](p.c, core+"secrets/"+v.Secret.SecretName)
			p.c.check(err)
			p.c.check(writeFiles(p.c.mounts.outside(p.source(v.Name)), secret.Data, *v.Secret.DefaultMode))
		} else if v.ConfigMap != nil {
			config, err := get[corev1.ConfigMap](p.c, core+"configmaps/"+v.ConfigMap.Name)
			p.c.check(err)
			p.c.check(writeFiles(p.c.mounts.outside(p.source(v.Name)), config.Data, *v.ConfigMap.DefaultMode))
		}
	}
}

func writeFiles[T string | []byte](dir string, files map[string]T, mode int32) error {
	present, err := os.ReadDir(dir)
	for _, file := range present {
		if _, stays := files[file.Name()]; !stays {
			err = errors.Join(err, os.Remove(filepath.Join(dir, file.Name())))
		}
	}
	for name, content := range files {
		path, next := filepath.Join(dir, name), filepath.Join(dir, "..new")
		if old, errOld := os.ReadFile(path); errOld != nil || string(old) != string(content) {
			err = errors.Join(err, os.WriteFile(next, []byte(content), 0), os.Chmod(next, os.FileMode(mode)), os.Rename(next, path))
		}
	}
	return err
}
