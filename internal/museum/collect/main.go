// Command collect adds a compatibility fixture: it runs a cluster of a release's binary, creates records of every
// type, and saves the data directories and a snapshot. See package museum.
package main

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-secrets/conclave/internal/museum"
	"github.com/conclave-secrets/conclave/internal/testprocess"
)

func main() {
	binary := flag.String("binary", "", "the conclave binary of the release")
	release := flag.String("release", "", "the release's name")
	into := flag.String("into", "internal/museum/pieces", "the directory of all fixtures")
	flag.Parse()
	log.SetFlags(0)
	if *binary == "" || *release == "" {
		log.Fatal("collect: --binary and --release are required")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	if err := collect(ctx, *binary, *release, filepath.Join(*into, *release)); err != nil {
		log.Fatalf("collect: %v", err)
	}
}

func collect(ctx context.Context, binary, release, into string) (err error) {
	dir, err := os.MkdirTemp("", "museum-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	cluster, err := testprocess.Start(ctx, testprocess.Options{Binary: binary, Dir: dir, Nodes: museum.Nodes, Host: museum.Host,
		// Snapshots, and entries after the last of them.
		Args: []string{"--raft-snapshot-threshold", "64", "--raft-snapshot-interval", "1s", "--raft-heartbeat", "2s"}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Stop()) }()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	contents := &museum.Contents{Release: release, Tokens: map[string]string{"root": cluster.RootToken.Reveal()},
		Key: x509.MarshalPKCS1PrivateKey(key), Certificates: map[string][]byte{}, Values: map[string]string{}}
	provider, err := museum.StartProvider(contents.Key)
	if err != nil {
		return err
	}
	defer provider.Close()
	c := &collector{Session: museum.NewSession(ctx, contents, cluster, cluster.Nodes[0], nil), ctx: ctx, cluster: cluster, key: key}
	c.fill()
	if err := c.Close(); err != nil {
		return err
	}
	contents.At = time.Now().UTC().Truncate(time.Second)
	raw, err := json.MarshalIndent(contents, "", "  ")
	if err != nil {
		return err
	}
	if err := os.Mkdir(into, 0o755); err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(into, "contents.json"), append(raw, '\n'), 0o644),
		os.WriteFile(filepath.Join(into, "snapshot"), c.snapshot, 0o644),
		pack(dir, cluster, filepath.Join(into, "nodes.tar.gz")))
}

// pack keeps the data directories.
func pack(dir string, cluster *testprocess.Cluster, path string) (err error) {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	packed, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	if err != nil {
		return err
	}
	out := tar.NewWriter(packed)
	for _, n := range cluster.Nodes {
		root := os.DirFS(dir)
		err = errors.Join(err, fs.WalkDir(root, n.Name, func(name string, entry fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if entry.Name() == "reserve" { // reserved disk space, which a node creates again
				return fs.SkipDir
			}
			info, err := entry.Info()
			if err != nil {
				return err
			}
			header, err := tar.FileInfoHeader(info, "")
			if err != nil {
				return err
			}
			header.Name, header.Uname, header.Gname, header.Uid, header.Gid = name, "", "", 0, 0
			if err := out.WriteHeader(header); err != nil || entry.IsDir() {
				return err
			}
			raw, err := os.ReadFile(filepath.Join(dir, name))
			if err == nil {
				_, err = out.Write(raw)
			}
			return err
		}))
	}
	return errors.Join(err, out.Close(), packed.Close())
}
