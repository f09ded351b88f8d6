package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-secrets/conclave/audit"
)

// compressedSearches times searches of a whole log that find nothing, in turns on a plain log and on a compressed one.
func compressedSearches(ctx context.Context, s settings, r *report) (err error) {
	var logs [2]*audit.Log
	for i := range logs {
		var dir string
		if dir, err = os.MkdirTemp(s.dir, "audit"); err != nil {
			return err
		}
		if logs[i], err = audit.Open(audit.Options{Path: filepath.Join(dir, "audit.log"), Node: "n", Cluster: "c", SyncEvery: time.Minute,
			Hash: audit.NewHasher(make([]byte, 32))}); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, logs[i].Close()) }()
		err = share(64, s.records, func(_, n int) error { return logs[i].Append(ctx, auditedRead(n)) })
		if err := errors.Join(err, logs[i].Rotate(ctx), logs[i].Rotate(ctx)); err != nil {
			return err
		}
	}
	if err := logs[1].Compress(ctx); err != nil {
		return err
	}
	none := audit.Filter{Path: "teams/none", Limit: 100}
	for _, search := range []struct {
		name string
		run  func(*audit.Log) error
	}{
		{"a query", func(l *audit.Log) error { _, err := l.Find(ctx, none, false); return err }},
		{"a page of the web UI", func(l *audit.Log) error { _, err := l.Page(ctx, audit.PageQuery{Filter: none}); return err }},
	} {
		var ratios []float64
		for range 5 {
			var took [2]float64
			for i, l := range logs {
				began := time.Now()
				if err := search.run(l); err != nil {
					return err
				}
				took[i] = time.Since(began).Seconds()
			}
			ratios = append(ratios, took[1]/took[0])
		}
		r.addMedian("compressed audit files: "+search.name, ratios, "× plain", "turns").atMost(1.5)
	}
	return nil
}
