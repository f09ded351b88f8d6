package sys

import (
	"encoding/json"
	"maps"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
)

// Set-up scripts for Vault enable an audit device, because Vault audits nothing without one. Here the audit log is always on, and a
// request must not make a node write to a file or connect to an address. So such a device is only another name for a sink of its type.

// auditDevice describes an audit sink in Vault's format.
type auditDevice struct {
	Type        string            `json:"type"`
	Description string            `json:"description"`
	Options     map[string]string `json:"options"`
	Path        string            `json:"path"`
	Local       bool              `json:"local"`
}

// An enabledDevice is stored as it was sent, because Terraform compares it with its configuration.
type enabledDevice struct {
	Device auditDevice `json:"device"`
}

var auditDevices = txn.Table[enabledDevice]{Space: txn.SpaceDevice, Kind: 1}

const maxAuditDevices, maxAuditDeviceName = 16, 128

type enableAuditRequest struct {
	auditPath
	Type        engine.Text `json:"type" doc:"file; or socket or syslog, if the node's configuration has such a sink"`
	Description engine.Text `json:"description" doc:"any text"`
	Options     engine.Map  `json:"options" doc:"stored and returned, without effect"`
	Local       engine.Bool `json:"local" doc:"stored and returned, without effect"`
}

func (p auditPath) name() string { return strings.Trim(p.Path, "/") + "/" }

// sinkOfType returns the name of this node's first sink of a type, or "".
func sinkOfType(c *core.Call, kind string) string {
	for _, sink := range c.AuditSinks() {
		if sink.Type == kind {
			return sink.Name
		}
	}
	return ""
}

func warnOfDevice(c *core.Call, d auditDevice) {
	c.Warn("the options of the audit device %q have no effect, and nothing is written to its file or address: every request is in audit/audit.log "+
		"of each node's data directory, and in the sinks of each node's configuration", d.Path)
}

func listAudit(c *core.Call, _ *struct{}) (*engine.Object, error) {
	var devices []auditDevice
	for _, sink := range c.AuditSinks() {
		options := map[string]string{"strictness": sink.Strictness.String()}
		maps.Copy(options, sink.Options)
		devices = append(devices, auditDevice{Type: sink.Type, Options: options, Path: sink.Name + "/"})
	}
	enabled, err := auditDevices.All(c.Mounts.Tx)
	if err != nil {
		return nil, err
	}
	for _, e := range enabled {
		devices = append(devices, e.Device)
		warnOfDevice(c, e.Device)
	}
	out := engine.Object{}
	for _, d := range devices {
		if out[d.Path], err = json.Marshal(d); err != nil {
			return nil, err
		}
	}
	return &out, nil
}

func enableAudit(c *core.Call, r *enableAuditRequest) (*none, error) {
	d := auditDevice{Type: string(r.Type), Description: string(r.Description), Options: map[string]string{}, Path: r.name(), Local: bool(r.Local)}
	maps.Copy(d.Options, r.Options)
	all, err := auditDevices.All(c.Mounts.Tx)
	if err != nil {
		return nil, err
	}
	switch old, err := auditDevices.Get(c.Mounts.Tx, d.Path); {
	case err != nil:
		return nil, err
	case sinkOfType(c, d.Type) == "":
		return nil, &engine.InvalidError{Why: "cannot enable audit device via API; use declarative configuration: " +
			"add a sink of this type to the audit block of each node's configuration"}
	case old != nil:
		return nil, &engine.InvalidError{Why: "path already in use"} // scripts match this text
	case len(all) >= maxAuditDevices || len(d.Path) > maxAuditDeviceName:
		return nil, engine.Invalid("at most 16 audit devices can be enabled, with names of less than 128 bytes")
	}
	warnOfDevice(c, d)
	return nil, auditDevices.Put(c.Mounts.Tx, d.Path, &enabledDevice{d})
}

// disableAudit also succeeds if there is nothing to disable, as a repeated delete does in Vault.
func disableAudit(c *core.Call, r *auditPath) (*none, error) {
	if e, err := auditDevices.Get(c.Mounts.Tx, r.name()); err != nil {
		return nil, err
	} else if e != nil {
		c.Warn("the audit log and its sinks stay on: they are set in each node's configuration")
		return nil, auditDevices.Delete(c.Mounts.Tx, r.name())
	}
	for _, sink := range c.AuditSinks() {
		if sink.Name+"/" == r.name() {
			return nil, engine.Invalid("cannot disable audit device via API; use declarative configuration")
		}
	}
	c.Warn("nothing was disabled: this node has no such audit sink, and sinks are set in each node's configuration")
	return nil, nil
}
