// Writes a key again and again, as an EtcdUser with or without a password. Its argument is the directory with the Secret.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func connect(directory string) (*clientv3.Client, error) {
	file := func(name string) string { return filepath.Join(directory, name) }
	text := func(name string) string { content, _ := os.ReadFile(file(name)); return string(content) }
	// The certificate is read for each new connection, but the CA only here.
	tls, err := transport.TLSInfo{CertFile: file("tls.crt"), KeyFile: file("tls.key"), TrustedCAFile: file("ca.crt")}.ClientConfig()
	if err != nil {
		return nil, err
	}
	config := clientv3.Config{Endpoints: []string{text("endpoints")}, TLS: tls, DialTimeout: 20 * time.Second}
	if password := text("password"); password != "" {
		config.Username, config.Password = text("username"), password
	}
	return clientv3.New(config)
}

func put(client *clientv3.Client, key, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for {
		// etcd refuses a request that is under way while any user changes. It has not taken effect, so it is safe to repeat.
		if _, err := client.Put(ctx, key, value); !errors.Is(err, rpctypes.ErrAuthOldRevision) {
			return err
		}
	}
}

func main() {
	client, err := connect(os.Args[1])
	if err != nil {
		log.Fatal("failed: ", err)
	}
	for now := range time.Tick(100 * time.Millisecond) {
		if err := put(client, "/shop/alive", now.String()); err != nil {
			log.Print("failed: ", err)
		} else {
			log.Print("written")
		}
	}
}
