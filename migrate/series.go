package migrate

import (
	"context"
	"errors"
	"strconv"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

// The cluster writes and reads several versions of a secret in one request. A node of an earlier release handles only the first
// of them, so the response determines where the next request begins.

// Limits on a write. The bytes are far below the cluster's limit, because hundreds of writes run concurrently.
const (
	seriesVersions = 100
	seriesBytes    = 256 << 10
)

// readSeries reads version n from the cluster, and the later versions that the response includes.
func (t *transfer) readSeries(ctx context.Context, n uint64) (map[uint64]document, error) {
	o := client.PathOptions{WriteOptions: unkeyed, Consistency: client.AtLeast(t.to.Index), Parameters: map[string][]string{
		"version": {strconv.FormatUint(n, 10)}, "up_to": {strconv.FormatUint(t.to.CurrentVersion, 10)}}}
	answer, err := withRetries(ctx, func() (*client.Answer, error) { return t.Target.Paths.Read(ctx, kvapi.DataPath(t.mount, t.path), o) })
	var got struct {
		Data  document
		Later map[uint64]document
	}
	if err = decode(answer, err, &got); errors.Is(err, errAbsent) {
		err = &Finding{State: Failed, Why: "a version was removed from the cluster while it was being read", Next: "Run the migration again."}
	}
	if got.Later == nil {
		got.Later = map[uint64]document{}
	}
	got.Later[n] = got.Data
	return got.Later, err
}

// putAll writes the versions that the cluster lacks, and fillers for those without data.
func (t *transfer) putAll(ctx context.Context, data map[uint64]document) (err error) {
	for last := t.to.CurrentVersion; err == nil && last < t.from.Current; {
		last, err = t.put(ctx, last, t.seriesAfter(last, data))
	}
	return err
}

// seriesAfter returns the data for the next write. A version with an expiry is written alone, because it needs a different
// request.
func (t *transfer) seriesAfter(last uint64, data map[uint64]document) (series []document) {
	room := seriesBytes
	for n := last + 1; n <= t.from.Current && len(series) < seriesVersions; n++ {
		d := data[n]
		if d == nil {
			d = document{}
		}
		for name, raw := range d {
			room -= len(name) + len(raw)
		}
		life, _ := t.life(n)
		expires := life > 0 && len(d) > 0
		if len(series) > 0 && (expires || room < 0) {
			break
		}
		series = append(series, d)
		if expires {
			break
		}
	}
	return series
}

// put writes a series after the version last, and returns the new current version. Check-and-set makes a retry harmless, so the
// first attempt has no idempotency key, which the cluster would have to store.
func (t *transfer) put(ctx context.Context, last uint64, series []document) (uint64, error) {
	current, err := withRetries(ctx, func() (uint64, error) { return t.putOnce(ctx, last, series, unkeyed) })
	if errors.Is(err, client.ErrUnknownOutcome) {
		current, err = withRetries(ctx, func() (uint64, error) { return t.putOnce(ctx, last, series, client.WriteOptions{}) })
		if e := client.AsError(err); e != nil && e.Reason == client.ReasonCASMismatch &&
			(e.CurrentVersion == last+1 || e.CurrentVersion == last+uint64(len(series))) {
			return e.CurrentVersion, nil // the first attempt succeeded; the comparison verifies that
		}
	}
	if err == nil && current <= last {
		err = refusal("its response has no new version")
	}
	return current, err
}

func (t *transfer) putOnce(ctx context.Context, last uint64, series []document, o client.WriteOptions) (uint64, error) {
	if life, _ := t.life(last + 1); life > 0 && len(series[0]) > 0 { // only this request accepts a TTL, and only the other one a version without fields
		done, err := t.secrets.Put(ctx, t.path, series[0].data(), client.PutOptions{CAS: &last, TTL: life, WriteOptions: o})
		return done.Version.Number, err
	}
	body := fields{"data": series[0], "options": fields{"cas": last}}
	if len(series) > 1 {
		body["later"] = series[1:]
	}
	var done struct{ Version uint64 }
	answer, err := t.Target.Paths.Write(ctx, kvapi.DataPath(t.mount, t.path), body, client.PathOptions{WriteOptions: o})
	if err == nil {
		err = answer.Decode(&done)
	}
	return done.Version, err
}
