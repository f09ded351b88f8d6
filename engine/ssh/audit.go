package ssh

import (
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// audit tells the audit log which certificate the request issues or revokes.
func (d description) audit(c *engine.Call, action auditevent.Action, s serial) {
	issued.Audit(c, action, "certs/"+s.String(), map[string]string{
		auditevent.FieldLoggedSerial: strconv.FormatUint(uint64(s), 10), auditevent.FieldNames: strings.Join(d.Principals, auditevent.NameSeparator),
		auditevent.FieldKeyID: d.KeyID, auditevent.FieldFingerprint: d.Fingerprint, "role": d.Role, "owner": d.Requester})
}
