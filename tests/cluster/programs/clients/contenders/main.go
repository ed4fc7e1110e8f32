// Ten clients of etcd's concurrency package contend for a lock and for an election, at one of two sites. The record of who believes
// to hold what is kept in this process, outside etcd.
//
// Half of them stay at their site until their session ends. The others follow the active site, and take their lease along if it exists.
//
// Arguments: user, password, TTL in seconds, and each site's endpoints. It prints the record after each line on its standard input:
//
//	hold     those who hold something at the active site keep it until their session ends, or until they have moved
//	release  that ends
//	site N   this site is active
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const (
	clients       = 10
	pause         = 50 * time.Millisecond
	deadline      = 2 * time.Second
	holdAfterMove = 2 * time.Second
)

// What Mutex and Election have in common.
type resource struct {
	acquire, release func(context.Context) error
}

var kinds = map[string]func(*concurrency.Session) resource{
	"lock": func(session *concurrency.Session) resource {
		mutex := concurrency.NewMutex(session, "/k/lock")
		return resource{mutex.Lock, mutex.Unlock}
	},
	"election": func(session *concurrency.Session) resource {
		election := concurrency.NewElection(session, "/k/election")
		return resource{func(ctx context.Context) error { return election.Campaign(ctx, "leader") }, election.Resign}
	},
}

var (
	ttl          int
	activeSite   atomic.Int32
	holdAtSite   atomic.Int32
	recordLock   sync.Mutex
	contenders   []*contender
	acquisitions = map[string]int{"lock": 0, "election": 0}
	overlaps     = []string{}
	movedLeases  int
)

type contender struct {
	name, kind string
	sites      [2]*etcd.Client
	moves      bool
	// Others read these under recordLock.
	site    int32
	session *concurrency.Session
	holds   bool
}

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

func (c *contender) hasSession() bool {
	if c.session == nil {
		return false
	}
	select {
	case <-c.session.Done():
		return false
	default:
		return true
	}
}

func (c *contender) mustMove() bool { return c.moves && c.site != activeSite.Load() }

func (c *contender) noteAcquired() {
	locked(func() {
		if !c.hasSession() {
			return
		}
		for _, other := range contenders {
			if other != c && other.kind == c.kind && other.holds && other.hasSession() {
				overlaps = append(overlaps, fmt.Sprintf("%s: %s at site %d, and %s at site %d", c.kind, other.name, other.site, c.name, c.site))
			}
		}
		if !c.holds && c.site == activeSite.Load() {
			acquisitions[c.kind]++
		}
		c.holds = true
	})
}

// Replaces the session by one at the active site: with the same lease if that exists there, so that a holder goes on holding.
func (c *contender) connect() {
	site, lease := activeSite.Load(), etcd.NoLease
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	if c.hasSession() {
		if left, err := c.sites[site].TimeToLive(ctx, c.session.Lease()); err == nil && left.TTL > 0 {
			if _, err := c.sites[site].KeepAliveOnce(ctx, c.session.Lease()); err != nil {
				// The site may not have let its writers in yet.
				return
			}
			lease = c.session.Lease()
		}
	}
	session, err := concurrency.NewSession(c.sites[site], concurrency.WithTTL(ttl), concurrency.WithLease(lease))
	if err != nil {
		return
	}
	former := c.session
	locked(func() {
		c.holds = c.holds && c.hasSession() && lease != etcd.NoLease
		c.site, c.session = site, session
		if lease != etcd.NoLease {
			movedLeases++
		}
	})
	if former != nil {
		former.Orphan()
	}
}

// Waits for the resource, holds it, and releases it. It returns early if the session ends or must move.
func (c *contender) contend() error {
	ctx, cancel := context.WithCancel(context.Background())
	watched := make(chan struct{})
	defer func() { cancel(); <-watched }()
	go func() {
		defer close(watched)
		for c.hasSession() && !c.mustMove() && ctx.Err() == nil {
			time.Sleep(5 * time.Millisecond)
		}
		cancel()
	}()
	resource, duration := kinds[c.kind](c.session), rand.N(pause)
	if c.holds {
		duration = holdAfterMove
	}
	if err := resource.acquire(ctx); err != nil {
		return err
	}
	c.noteAcquired()
	for end := time.Now().Add(duration); time.Now().Before(end) || holdAtSite.Load() == c.site; time.Sleep(5 * time.Millisecond) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	locked(func() { c.holds = false })
	return resource.release(ctx)
}

func (c *contender) run() {
	for {
		if !c.hasSession() || c.mustMove() {
			c.connect()
		}
		if !c.hasSession() || c.mustMove() || c.contend() != nil {
			time.Sleep(pause)
		}
	}
}

func printRecord() {
	locked(func() {
		holders, elsewhere := 0, 0
		for _, c := range contenders {
			if !c.hasSession() || c.site != activeSite.Load() {
				elsewhere++
			} else if c.holds {
				holders++
			}
		}
		record := map[string]any{"acquisitions": acquisitions, "overlaps": overlaps, "holders": holders, "elsewhere": elsewhere, "movedLeases": movedLeases}
		fmt.Println(string(must(json.Marshal(record))))
	})
}

func main() {
	ttl = must(strconv.Atoi(os.Args[3]))
	holdAtSite.Store(-1)
	for number := range clients {
		var sites [2]*etcd.Client
		for site := range sites {
			endpoints := strings.Split(os.Args[4+site], ",")
			sites[site] = must(etcd.New(etcd.Config{Endpoints: endpoints, Username: os.Args[1], Password: os.Args[2], Logger: zap.NewNop()}))
		}
		for kind := range kinds {
			contenders = append(contenders, &contender{name: fmt.Sprint("client ", number), kind: kind, sites: sites, moves: number%2 == 0})
		}
	}
	for _, c := range contenders {
		go c.run()
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); printRecord() {
		if lines.Text() == "hold" {
			holdAtSite.Store(activeSite.Load())
		} else if site, isSite := strings.CutPrefix(lines.Text(), "site "); isSite {
			activeSite.Store(int32(must(strconv.Atoi(site))))
		} else if lines.Text() == "release" {
			holdAtSite.Store(-1)
		}
	}
}
