package tpm

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"time"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"

	"github.com/conclave-secrets/conclave/seal/auto"
)

const (
	nonceSize = 16
	// sharedRoot is the handle of the shared storage root key, according to the TCG's guidance.
	sharedRoot tpm2.TPMHandle = 0x81000001
)

// A chip is a TPM that is open for one call, with its storage root key loaded.
type chip struct {
	transport.TPM
	root   tpm2.TPMHandle
	name   tpm2.TPM2BName
	public tpm2.TPMTPublic
	held   []tpm2.TPMHandle // to be flushed
}

// use opens a TPM for the duration of do.
func use(ctx context.Context, device string, do func(*chip) error) (err error) {
	defer func() {
		if recover() != nil { // go-tpm trusts the lengths in a response, and the node must survive a broken TPM
			err = errors.New("it does not respond like a TPM 2.0")
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", device, err)
		}
	}()
	conn, err := connect(ctx, device)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	t := transport.FromReadWriter(conn)
	err = withRoot(t, do)
	if errors.Is(err, tpm2.TPMRCObjectMemory) || errors.Is(err, tpm2.TPMRCSessionMemory) {
		if err = flushLeftovers(t); err == nil {
			err = withRoot(t, do)
		}
	}
	return err
}

func connect(ctx context.Context, device string) (io.ReadWriteCloser, error) {
	info, err := os.Stat(device)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil,
			errors.New("there is no such device: check that the machine has a TPM 2.0, and that the service can see it (systemd's PrivateDevices hides it)")
	case err != nil:
		return nil, err
	case info.Mode()&fs.ModeSocket != 0:
		conn, err := new(net.Dialer).DialContext(ctx, "unix", device)
		if err != nil {
			return nil, err
		}
		if err := conn.SetDeadline(time.Now().Add(auto.Patience)); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	case info.Mode()&fs.ModeCharDevice == 0: // a command must not overwrite a file or a disk
		return nil, errors.New("it is neither the device of a TPM nor a socket")
	}
	f, err := os.OpenFile(device, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: add the node's user to the group of the device, usually tss", fs.ErrPermission)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

func withRoot(t transport.TPM, do func(*chip) error) (err error) {
	c := &chip{TPM: t}
	defer func() {
		flushed := flush(t, c.held)
		if err == nil { // after a failure go-tpm has already flushed the sessions
			err = flushed
		}
	}()
	if err := c.loadRoot(); err != nil {
		return fmt.Errorf("loading the storage root key: %w", err)
	}
	return do(c)
}

// loadRoot makes the TPM derive the storage root key, which stays the same until the TPM is cleared. If the TPM has an owner
// password, it uses the shared key at sharedRoot instead.
func (c *chip) loadRoot() error {
	var described tpm2.TPM2BPublic
	made, err := tpm2.CreatePrimary{PrimaryHandle: tpm2.TPMRHOwner, InPublic: tpm2.New2B(tpm2.ECCSRKTemplate)}.Execute(c)
	switch {
	case err == nil:
		c.root, described, c.held = made.ObjectHandle, made.OutPublic, append(c.held, made.ObjectHandle)
	case errors.Is(err, tpm2.TPMRCBadAuth):
		read, err := tpm2.ReadPublic{ObjectHandle: sharedRoot}.Execute(c)
		if err != nil {
			return fmt.Errorf("the TPM's owner has a password, and has to store such a key at %#x (tpm2_createprimary, tpm2_evictcontrol): %w",
				uint32(sharedRoot), err)
		}
		c.root, described = sharedRoot, read.OutPublic
	default:
		return err
	}
	public, err := described.Contents()
	if err != nil {
		return err
	}
	name, err := tpm2.ObjectName(public) // computed locally, so that the name authenticates the key that salts the sessions
	if err != nil {
		return err
	}
	c.public, c.name = *public, *name
	return nil
}

// session returns a session for one command. Only the holder of the storage root key can read or answer it.
func (c *chip) session(options ...tpm2.AuthOption) tpm2.Session {
	return tpm2.HMAC(tpm2.TPMAlgSHA256, nonceSize, append(options, tpm2.Salted(c.root, c.public))...)
}

func (c *chip) parent(options ...tpm2.AuthOption) tpm2.AuthHandle {
	return tpm2.AuthHandle{Handle: c.root, Name: c.name, Auth: c.session(options...)}
}

func selection(pcrs ...uint) tpm2.TPMLPCRSelection {
	return tpm2.TPMLPCRSelection{PCRSelections: []tpm2.TPMSPCRSelection{{Hash: tpm2.TPMAlgSHA256, PCRSelect: tpm2.PCClientCompatible.PCRs(pcrs...)}}}
}

// policy returns the digest of a policy that requires the PCRs' current values, or nil if there are no PCRs.
func (c *chip) policy(pcrs []uint) ([]byte, error) {
	if len(pcrs) == 0 {
		return nil, nil
	}
	values := sha256.New()
	for _, n := range pcrs {
		read, err := tpm2.PCRRead{PCRSelectionIn: selection(n)}.Execute(c)
		if err != nil {
			return nil, fmt.Errorf("reading PCR %d: %w", n, err)
		}
		if len(read.PCRValues.Digests) != 1 { // a policy on a disabled bank would always be satisfied
			return nil, fmt.Errorf("it has no PCR %d for SHA-256: switch that bank on in the firmware", n)
		}
		values.Write(read.PCRValues.Digests[0].Buffer)
	}
	policy, err := tpm2.NewPolicyCalculator(tpm2.TPMAlgSHA256)
	if err != nil {
		return nil, err
	}
	err = tpm2.PolicyPCR{PcrDigest: tpm2.TPM2BDigest{Buffer: values.Sum(nil)}, Pcrs: selection(pcrs...)}.Update(policy)
	return policy.Hash().Digest, err
}

func flush(t transport.TPM, handles []tpm2.TPMHandle) error {
	var errs []error
	for _, h := range handles {
		_, err := tpm2.FlushContext{FlushHandle: h}.Execute(t)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// flushLeftovers frees the objects and sessions that a killed process leaves in a TPM without a resource manager. None of them
// can be in use: such a TPM serves one process at a time, and a resource manager shows each process only its own.
func flushLeftovers(t transport.TPM) error {
	for _, kind := range []tpm2.TPMHT{tpm2.TPMHTTransient, tpm2.TPMHTHMACSession} {
		listed, err := tpm2.GetCapability{Capability: tpm2.TPMCapHandles, Property: uint32(kind) << 24, PropertyCount: 64}.Execute(t)
		if err != nil {
			return err
		}
		handles, err := listed.CapabilityData.Data.Handles()
		if err != nil {
			return err
		}
		if err := flush(t, handles.Handle); err != nil {
			return err
		}
	}
	return nil
}
