// Clients as applications have them: each keeps one connection to the Service, writes, watches and holds a lease.
// It prints a line when all are connected. Then, for each line on its standard input, it prints what the worst client has seen.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	perMember    = 4
	leaseSeconds = 30
	deadline     = 2 * time.Second
	pace         = 250 * time.Millisecond
)

// The longest time between two successes, and the last success.
type gaps struct {
	longest time.Duration
	last    time.Time
}

func (g *gaps) note()                { g.longest, g.last = g.worst(), time.Now() }
func (g *gaps) worst() time.Duration { return max(g.longest, time.Since(g.last)) }

type client struct {
	writes, events gaps
	hasLostLease   bool
}

var (
	lock      sync.Mutex
	clients   []*client
	latencies []time.Duration
	forever   = context.Background()
)

func locked(change func()) {
	lock.Lock()
	defer lock.Unlock()
	change()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// The arguments are the Service's URL, its DNS name, and a directory with the files of a client Secret.
func main() {
	file := func(name string) string { return filepath.Join(os.Args[3], name) }
	files := transport.TLSInfo{CertFile: file("tls.crt"), KeyFile: file("tls.key"), TrustedCAFile: file("ca.crt")}
	// The keep-alive settings are those of kube-apiserver.
	config := etcd.Config{Endpoints: os.Args[1:2], TLS: must(files.ClientConfig()), Logger: zap.NewNop(), DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second}
	// gRPC verifies the certificate by the authority.
	config.DialOptions = []grpc.DialOption{grpc.WithAuthority(os.Args[2])}
	// The Service chooses by chance, so connections are dropped until every member has its share.
	shares := map[uint64]int{}
	for members, end := 1, time.Now().Add(time.Minute); len(clients) < perMember*members && time.Now().Before(end); {
		connection := must(etcd.New(config))
		soon, cancel := context.WithTimeout(forever, 10*time.Second)
		list, err := connection.MemberList(soon)
		if err == nil && shares[list.Header.MemberId] < perMember {
			members = len(list.Members)
			shares[list.Header.MemberId]++
			start(connection, must(connection.Grant(soon, leaseSeconds)).ID)
		} else {
			connection.Close()
		}
		cancel()
	}
	fmt.Println(len(clients))
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		locked(report)
	}
}

func start(connection *etcd.Client, lease etcd.LeaseID) {
	own, key := &client{writes: gaps{last: time.Now()}, events: gaps{last: time.Now()}}, fmt.Sprint("/clients/", len(clients))
	clients = append(clients, own)
	go func() {
		for range must(connection.KeepAlive(forever, lease)) {
		}
		locked(func() { own.hasLostLease = true })
	}()
	go func() {
		for ; ; time.Sleep(pace) {
			for answer := range connection.Watch(etcd.WithRequireLeader(forever), "/clients/", etcd.WithPrefix()) {
				if len(answer.Events) > 0 {
					locked(own.events.note)
				}
			}
		}
	}()
	go func() {
		for ; ; time.Sleep(pace) {
			begun := time.Now()
			soon, cancel := context.WithTimeout(forever, deadline)
			if _, err := connection.Put(soon, key, "value"); err == nil {
				locked(func() { own.writes.note(); latencies = append(latencies, time.Since(begun)) })
			}
			cancel()
		}
	}()
}

// Times are milliseconds. The median is that of the writes since the last report.
func report() {
	seen := map[string]int64{"pause": 0, "waiting": 0, "silence": 0, "leasesLost": 0}
	for _, one := range clients {
		seen["pause"] = max(seen["pause"], one.writes.worst().Milliseconds())
		seen["waiting"] = max(seen["waiting"], time.Since(one.writes.last).Milliseconds())
		seen["silence"] = max(seen["silence"], one.events.worst().Milliseconds())
		if one.hasLostLease {
			seen["leasesLost"]++
		}
	}
	if slices.Sort(latencies); len(latencies) > 0 {
		seen["median"] = latencies[len(latencies)/2].Round(time.Millisecond).Milliseconds()
	}
	latencies = nil
	fmt.Println(string(must(json.Marshal(seen))))
}
