package transit

import (
	"cmp"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/reserved"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
)

// A reservation holds the name of a key that a migration could not copy. Another key of that name would use the same version
// numbers, so that nobody could tell which key a ciphertext needs.
//
// Invariant: the only key that can have a reserved name is its replacement, whose versions begin at First, above Latest.
type reservation struct {
	Source     string `json:"source"`
	Type       string `json:"type"`
	Derived    bool   `json:"derived,omitempty"`
	Convergent bool   `json:"convergent,omitempty"`
	Latest     int64  `json:"latest"`
	First      int64  `json:"first,omitempty"` // 0: there has been no replacement
}

var reservations = engine.Records[reservation]{What: "reservation", Path: "reservations", Dir: "reservation"}

const (
	// versionGap leaves room for rotations at the source: it exceeds those of an hourly rotation during the longest cut-over.
	versionGap = 1000
	// maxFirstVersion keeps a replacement's versions within what a backup can have.
	maxFirstVersion = 1 << 30
	maxTypeBytes    = 64
)

func reservationRoutes() []engine.Route {
	return append(reservations.Routes(
		engine.OnRead(reservations, "describe a key that has stayed at the source of a migration", showReservation),
		engine.OnWrite(reservations, "reserve the name of a key that a migration could not copy", reserve),
		engine.OnDelete(reservations, "Remove a reservation; any key may then have the name, and nothing is forwarded to the source", release)),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "reservations/{name}/replace", Writes: true,
			Summary: "create a key under a reserved name, whose versions begin above those at the source"}, replace))
}

type reservationFields struct {
	Source     engine.Text `json:"source" doc:"URL of the mount that has the key"`
	Type       engine.Text `json:"type" doc:"the key's type"`
	Derived    engine.Bool `json:"derived" doc:"the key is derived"`
	Convergent engine.Bool `json:"convergent_encryption" doc:"the key is convergent"`
	Latest     engine.Int  `json:"latest_version" doc:"the key's latest version at the source"`
}

type reservationResponse struct {
	reservationFields
	First int64 `json:"first_version" doc:"the first version of its replacement here; 0: there is none"`
}

func showReservation(c *engine.Call, name string, r *reservation) (*reservationResponse, error) {
	out := &reservationResponse{reservationFields: reservationFields{engine.Text(r.Source), engine.Text(r.Type), engine.Bool(r.Derived),
		engine.Bool(r.Convergent), engine.Int(r.Latest)}}
	k, err := named{name}.find(c)
	if k != nil {
		out.First = r.First
	}
	return out, err
}

type reserveRequest struct {
	named
	reservationFields
}

func reserve(c *engine.Call, q *reserveRequest, name string, old *reservation) (*reservation, error) {
	source, err := reserved.ParseSource(q.Source)
	if err != nil {
		return nil, err
	}
	r := &reservation{Source: source, Type: cmp.Or(string(q.Type), defaultKind), Derived: bool(q.Derived), Convergent: bool(q.Convergent),
		Latest: int64(q.Latest), First: cmp.Or(old, &reservation{}).First}
	switch k, err := keys.Get(c, name); {
	case err != nil:
		return nil, err
	case r.Latest < 1 || r.Latest >= maxFirstVersion || len(r.Type) > maxTypeBytes:
		return nil, engine.Invalid("latest_version must be from 1 to %d, and type has at most %d bytes", maxFirstVersion-1, maxTypeBytes)
	case k != nil && k.first() <= r.Latest, k != nil && old != nil && r.First <= r.Latest:
		return nil, engine.Invalid("a key here has this name and the same version numbers: decrypt what it has encrypted, " +
			"encrypt that with a key of another name, and only then delete it")
	case k != nil && old == nil: // a replacement whose reservation was released
		r.First = k.first()
	}
	return r, nil
}

type releaseRequest struct {
	Name string `path:"name" doc:"name of the reservation"`
}

// release says how to undo the deletion for a replaced key, because neither a migration nor a restore does that.
func release(c *engine.Call, _ *releaseRequest, name string, r *reservation) error {
	k, err := keys.Get(c, name)
	if k != nil && r != nil {
		c.Warn("the key's versions below %d no longer decrypt or verify here: to undo this, run 'conclave api write %s%s/%s source=%s type=%s "+
			"derived=%t convergent_encryption=%t latest_version=%d' and 'conclave setup migrate cutover start'",
			r.First, c.Mount.Path, reservations.Path, name, r.Source, r.Type, r.Derived, r.Convergent, r.Latest)
	}
	return err
}

type replaceRequest struct {
	named
	exposure
	rotation
	First engine.Int `json:"first_version" doc:"above each version that the key at the source will ever have; default: 1000 above its latest"`
}

func replace(c *engine.Call, q *replaceRequest) (*description, error) {
	_, r, err := reservations.Need(c, q.Name, "the name is not reserved: create the key with a write to keys/NAME")
	if err != nil {
		return nil, err
	}
	if old, err := keys.Get(c, q.Name); err != nil {
		return nil, err
	} else if old != nil {
		return nil, engine.Invalid("the key has been replaced already: change it at keys/NAME/config")
	}
	k, err := properties{exposure: q.exposure, rotation: q.rotation, Type: r.Type, Derived: engine.Bool(r.Derived), Convergent: engine.Bool(r.Convergent)}.blank()
	if err != nil {
		return nil, err
	}
	if q.First != 0 { // the default leaves room for rotations, so it works while the source is down
		if err := r.refresh(c, q.Name); err != nil {
			return nil, err
		}
	}
	if r.First = cmp.Or(int64(q.First), max(r.Latest, r.First)+versionGap); r.First <= r.Latest || r.First > maxFirstVersion {
		return nil, engine.Invalid("first_version must be above %d, the latest version at the source, and at most %d", r.Latest, maxFirstVersion)
	}
	k.MinAvailable, k.MinDecryption = r.First, r.First
	if k.Type == hmacKind {
		k.Size = minHMACBytes
	}
	if err := k.addVersion(c); err != nil {
		return nil, err
	}
	if err := reservations.Put(c, q.Name, r); err != nil {
		return nil, err
	}
	if k.Convergent || k.Type == hmacKind {
		c.Warn("the new key gives other results for the same input, so stored values no longer match new ones until you compute them again")
	}
	return q.putNew(c, k)
}

// refresh updates Latest, because the source may have rotated the key since the migration. It warns if it cannot.
func (r *reservation) refresh(c *engine.Call, name string) error {
	d, err := describeRemote(c, name)
	switch {
	case err != nil:
	case d == nil:
		c.Warn("first_version was compared only with version %d from the migration, because no cut-over shows the key: "+
			"if the source has since rotated it up to first_version, delete the new key before you use it, and replace it again", r.Latest)
	default:
		r.Latest = max(r.Latest, d.Latest)
	}
	return err
}

// url returns where the key is. The cut-over's address takes precedence, because the migration's may now belong to this cluster.
func (r *reservation) url(c *engine.Call) (string, error) {
	source, err := cutover.Active(c)
	if err != nil || source == nil {
		return r.Source, err
	}
	return source.URL(), nil
}

// checkUnreserved is for a name that no key has.
func (r named) checkUnreserved(c *engine.Call) error {
	held, err := reservations.Get(c, r.Name)
	if err != nil || held == nil {
		return err
	}
	url, err := held.url(c)
	if err != nil {
		return err
	}
	return reserved.Error(c, "the key's name", url, "allow its backup there and migrate again, forward requests with "+
		"'conclave setup migrate cutover start', or create its successor with 'conclave transit reservation replace'", reservations.Path+"/"+r.Name)
}

// missing returns the error for a key that does not exist.
func (r named) missing(c *engine.Call) error {
	if err := r.checkUnreserved(c); err != nil {
		return err
	}
	return errNoKey(c)
}

// takeReservation lets a restored key take the place of a reservation. force states that it is the key from the source.
func (r named) takeReservation(c *engine.Call, k *key, force bool) error {
	held, err := reservations.Get(c, r.Name)
	switch {
	case err != nil || held == nil || held.First != 0 && k.first() >= held.First: // the latter is a backup of the replacement
		return err
	case !force:
		url, err := held.url(c)
		if err != nil {
			return err
		}
		return engine.Invalid("the name is reserved for the key at %s: if this is its backup, send force=true; otherwise choose another name", url)
	}
	return c.DeleteRecord(reservations.At(r.Name))
}
