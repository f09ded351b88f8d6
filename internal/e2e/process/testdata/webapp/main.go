// Command webapp is an ordinary web application for tests. It takes USERNAME and PASSWORD from its environment, checks them before it
// listens, logs in to PostgreSQL for each request, and finishes its open requests after SIGTERM.
//
// Usage: webapp LISTEN_ADDRESS DATABASE_ADDRESS
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"
)

func login(ctx context.Context) error {
	user := url.UserPassword(os.Getenv("USERNAME"), os.Getenv("PASSWORD"))
	conn, err := pgconn.Connect(ctx, fmt.Sprintf("postgresql://%s@%s/postgres?sslmode=require", user, os.Args[2]))
	if err != nil {
		return err
	}
	return conn.Close(ctx)
}

func main() {
	terminated, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := login(context.Background()); err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("/user", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, os.Getenv("USERNAME")) })
	http.HandleFunc("/query", func(w http.ResponseWriter, r *http.Request) {
		if err := login(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	server := &http.Server{Addr: os.Args[1]}
	go func() {
		if err := server.ListenAndServe(); err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()
	<-terminated.Done()
	if err := server.Shutdown(context.Background()); err != nil {
		log.Fatal(err)
	}
}
