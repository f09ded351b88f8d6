// Command example is a service for the webhook plug-in that keeps its users in a file. To keep them elsewhere,
// replace store.go. Run it like this:
//
//	WEBHOOK_PASSWORD=... example -file users.json -cert server.crt -key server.key
//
// The first start makes the user admin with that password. Then:
//
//	conclave api write database/config/own plugin_name=webhook connection_url=https://host:8701/ \
//		username=admin password=- tls_ca=@authority.pem allowed_roles='*'
package main

import (
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"time"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:8701", "address to listen on")
	file := flag.String("file", "users.json", "file of the users")
	cert := flag.String("cert", "", "certificate of this server, in PEM; without it there is no TLS, which the plug-in takes on loopback alone")
	key := flag.String("key", "", "key of that certificate, in PEM")
	flag.Parse()
	if err := serve(*listen, *file, *cert, *key); err != nil {
		log.Fatal(err)
	}
}

func serve(listen, file, cert, key string) error {
	users, err := open(file)
	if err != nil {
		return err
	}
	if len(users.Users) == 0 {
		first := os.Getenv("WEBHOOK_PASSWORD")
		if first == "" {
			return errors.New("there are no users yet: WEBHOOK_PASSWORD must have the password of the first, admin")
		}
		if err := users.addAdmin("admin", first); err != nil {
			return err
		}
	}
	server := &http.Server{Addr: listen, Handler: &service{users: users, log: log.Default()}, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second}
	if cert == "" {
		return server.ListenAndServe()
	}
	return server.ListenAndServeTLS(cert, key)
}
