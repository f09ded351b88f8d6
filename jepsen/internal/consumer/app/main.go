// Command app is the consumer workload's user of the SDK. It prints what it holds, in the lines that consumer.Oracle reads. It is a
// program of its own, so that it can be built with a mutant of the SDK.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/conclave-secrets/conclave/client"
)

func main() {
	cfg := client.FromEnvironment()
	cfg.Login = client.AppRole(os.Getenv("ROLE_ID"), os.Getenv("SECRET_ID"))
	ctx, c, name := context.Background(), must(client.New(cfg)), os.Args[2]
	switch os.Args[1] {
	case "handle":
		show(must(c.Secrets.Open(ctx, name)), func(s client.Secret) {
			fmt.Printf("value %s\n", s.Data["password"].Reveal())
			printNode(ctx, c)
		})
	case "static":
		show(must(c.Databases.OpenStatic(ctx, "", name)), func(u client.StaticCredential) { fmt.Printf("user %s %s\n", u.Username, u.Password.Reveal()) })
	case "keep":
		keep(ctx, c, name)
	case "caller":
		call(ctx, c, name)
	}
}

func show[T any](h *client.Handle[T], print func(T)) {
	for {
		changed := h.Changed()
		print(h.Value())
		printState(h.Err())
		<-changed
	}
}

func printState(err error) {
	if err != nil {
		fmt.Println(err)
	} else {
		fmt.Println("current")
	}
}

// printNode tells the nemesis which node to disturb. It cancels a slow call, because a deadline would move the client to another node.
func printNode(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(200*time.Millisecond, cancel).Stop()
	if status, err := c.Status(ctx); err == nil {
		fmt.Println("node", status.NodeID)
	}
}

// keep never calls Replace, so the SDK must notice each revocation by itself.
func keep(ctx context.Context, c *client.Client, role string) {
	m := must(c.Databases.Manage(ctx, "", role, func(u client.DatabaseCredential) error {
		_, err := fmt.Printf("user %s %s\n", u.Username, u.Password.Reveal())
		return err
	}))
	for range time.Tick(250 * time.Millisecond) {
		printState(m.Err())
	}
}

// call has no watch, which would move its client away from a silent node.
func call(ctx context.Context, c *client.Client, path string) {
	for range time.Tick(250 * time.Millisecond) {
		limited, cancel := context.WithTimeout(ctx, 2*time.Second)
		if _, err := c.Secrets.Get(limited, path, client.GetOptions{}); err != nil {
			fmt.Println("failed", err)
		} else {
			printNode(limited, c)
		}
		cancel()
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
