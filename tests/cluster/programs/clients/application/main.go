// An application that follows the Secret NAME-active of a mirror. It writes, keeps a cache by a watch, puts keys with a week's TTL, and
// contends for a lock of five minutes. What it was promised is recorded in this process, outside etcd.
//
// Arguments: the directory of the mounted Secret, and HOST=ADDRESS for each Service.
// For each line on its standard input it checks the site that it uses, and prints what it has found.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	prefix   = "/app/data/"
	lockName = "/app/lock"
	lockTTL  = 300
	week     = 7 * 24 * time.Hour
	pace     = 20 * time.Millisecond
	deadline = 2 * time.Second
)

// A connection to the site in the Secret. Its context ends when the Secret changes.
type site struct {
	name   string
	client *etcd.Client
	active context.Context
}

var (
	forever    = context.Background()
	recordLock sync.Mutex
	current    *site
	// The acknowledged keys, and when each token was put.
	written = map[string]bool{}
	tokens  = map[string]time.Time{}
	// The watcher's keys, at its revision.
	cache         = map[string]bool{}
	cacheRevision int64
	lists         int
	holders       = map[string]*concurrency.Session{}
	acquisitions  int
	overlaps      = []string{}
)

func locked(change func()) {
	recordLock.Lock()
	defer recordLock.Unlock()
	change()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// Connects again whenever the files change. An old connection stays open for the lock's holder.
func follow(directory string, addresses map[string]string) {
	known, leave := "", func() {}
	for ; ; time.Sleep(pace) {
		files, err := filepath.EvalSymlinks(directory)
		if err != nil || files == known {
			continue
		}
		known = files
		leave()
		file := func(name string) string { return filepath.Join(files, name) }
		name, err := os.ReadFile(file("site"))
		if err != nil {
			continue
		}
		host, port := string(must(os.ReadFile(file("host")))), string(must(os.ReadFile(file("port"))))
		tls := transport.TLSInfo{CertFile: file("tls.crt"), KeyFile: file("tls.key"), TrustedCAFile: file("ca.crt")}
		client := must(etcd.New(etcd.Config{
			Endpoints:   []string{"https://" + net.JoinHostPort(addresses[host], port)},
			TLS:         must(tls.ClientConfig()),
			DialOptions: []grpc.DialOption{grpc.WithAuthority(host)},
			Logger:      zap.NewNop(),
		}))
		active, cancel := context.WithCancel(forever)
		leave = cancel
		locked(func() { current = &site{string(name), client, active} })
	}
}

// Repeats a piece of work, each time at the site that the Secret names then.
func repeat(work func(*site)) {
	for ; ; time.Sleep(pace) {
		var now *site
		locked(func() { now = current })
		if now != nil && now.active.Err() == nil {
			work(now)
		}
	}
}

func write(at *site) {
	ctx, cancel := context.WithTimeout(at.active, deadline)
	defer cancel()
	now := time.Now()
	key := fmt.Sprint(prefix, now.UnixNano())
	var options []etcd.OpOption
	isToken := now.UnixMicro()%50 == 0
	if isToken {
		lease, err := at.client.Grant(ctx, int64(week.Seconds()))
		if err != nil {
			return
		}
		options = append(options, etcd.WithLease(lease.ID))
	}
	if _, err := at.client.Put(ctx, key, "", options...); err == nil {
		locked(func() {
			written[key] = true
			if isToken {
				tokens[key] = now
			}
		})
	}
}

// Resumes at the revision of the cache, whichever site that is from, and lists only if etcd demands it.
func watch(at *site) {
	ctx, cancel := context.WithCancel(at.active)
	defer cancel()
	if cacheRevision == 0 {
		all, err := at.client.Get(ctx, prefix, etcd.WithPrefix())
		if err != nil {
			return
		}
		locked(func() { cache, cacheRevision, lists = keysOf(all), all.Header.Revision, lists+1 })
	}
	for answer := range at.client.Watch(ctx, prefix, etcd.WithPrefix(), etcd.WithRev(cacheRevision+1)) {
		locked(func() {
			if answer.CompactRevision != 0 {
				cacheRevision = 0
			}
			for _, event := range answer.Events {
				cacheRevision = event.Kv.ModRevision
				if event.Type == etcd.EventTypeDelete {
					delete(cache, string(event.Kv.Key))
				} else {
					cache[string(event.Kv.Key)] = true
				}
			}
		})
	}
}

func keysOf(answer *etcd.GetResponse) map[string]bool {
	keys := map[string]bool{}
	for _, kv := range answer.Kvs {
		keys[string(kv.Key)] = true
	}
	return keys
}

// Waits for the lock at the active site, and then believes that it holds the lock until its session ends, also at a site that follows.
func contend(name string) func(*site) {
	return func(at *site) {
		session, err := concurrency.NewSession(at.client, concurrency.WithTTL(lockTTL))
		if err != nil {
			return
		}
		defer session.Orphan()
		if concurrency.NewMutex(session, lockName).Lock(at.active) != nil {
			return
		}
		locked(func() {
			for other, theirs := range holders {
				if !isDone(theirs) {
					overlaps = append(overlaps, fmt.Sprintf("%s, and %s at %s", other, name, at.name))
				}
			}
			holders[name], acquisitions = session, acquisitions+1
		})
		<-session.Done()
	}
}

func isDone(session *concurrency.Session) bool {
	select {
	case <-session.Done():
		return true
	default:
		return false
	}
}

type findings struct {
	Site         string   `json:"site"`
	Written      int      `json:"written"`
	Lost         int      `json:"lost"`
	IsCacheRight bool     `json:"isCacheRight"`
	Lists        int      `json:"lists"`
	Tokens       int      `json:"tokens"`
	ExpireEarly  []string `json:"expireEarly"`
	Acquisitions int      `json:"acquisitions"`
	Overlaps     []string `json:"overlaps"`
}

// Returns nil until the application has written to the site, and its watcher has seen that.
func check() *findings {
	ctx, cancel := context.WithTimeout(forever, 30*time.Second)
	defer cancel()
	var at *site
	locked(func() { at = current })
	if at == nil || at.active.Err() != nil {
		return nil
	}
	marker := fmt.Sprint(prefix, "marker-", time.Now().UnixNano())
	if _, err := at.client.Put(ctx, marker, ""); err != nil {
		return nil
	}
	var found findings
	var promised, cached map[string]bool
	var put map[string]time.Time
	var revision int64
	for end := time.Now().Add(deadline); !cached[marker]; time.Sleep(pace) {
		if time.Now().After(end) {
			return nil
		}
		locked(func() {
			promised, cached, put, revision = maps.Clone(written), maps.Clone(cache), maps.Clone(tokens), cacheRevision
			found = findings{at.name, len(written), 0, false, lists, len(tokens), []string{}, acquisitions, overlaps}
		})
	}
	then, err := at.client.Get(ctx, prefix, etcd.WithPrefix(), etcd.WithRev(revision))
	if err != nil {
		return nil
	}
	found.IsCacheRight = maps.Equal(cached, keysOf(then))
	now, err := at.client.Get(ctx, prefix, etcd.WithPrefix())
	if err != nil {
		return nil
	}
	left := map[int64]time.Duration{}
	for _, kv := range now.Kvs {
		delete(promised, string(kv.Key))
		began, isToken := put[string(kv.Key)]
		if !isToken {
			continue
		}
		if _, isKnown := left[kv.Lease]; !isKnown {
			lease, err := at.client.TimeToLive(ctx, etcd.LeaseID(kv.Lease))
			if err != nil || lease.TTL < 0 {
				// The key has just been moved to another lease.
				return nil
			}
			left[kv.Lease] = time.Duration(min(lease.TTL, 2*int64(week.Seconds()))+1) * time.Second
		}
		if left[kv.Lease] < week-time.Since(began) {
			found.ExpireEarly = append(found.ExpireEarly, fmt.Sprint(string(kv.Key), " in ", left[kv.Lease]))
		}
	}
	found.Lost = len(promised)
	return &found
}

func main() {
	addresses := map[string]string{}
	for _, argument := range os.Args[2:] {
		host, address, _ := strings.Cut(argument, "=")
		addresses[host] = address
	}
	go follow(os.Args[1], addresses)
	for _, work := range []func(*site){write, watch, contend("one"), contend("another")} {
		go repeat(work)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(string(must(json.Marshal(check()))))
	}
}
