package main

import (
	"context"
	"fmt"
	"math/rand"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/local"
	_ "google.golang.org/grpc/health" // Without this import, gRPC ignores healthCheckConfig.
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
)

const (
	deadline = 10 * time.Second
	// An attempt that hangs leaves time for other nodes. Raise this for a slow backend.
	attemptTime = 3 * time.Second
	pause       = 100 * time.Millisecond
	// After a failure, calls try the other nodes first for this time.
	avoidTime = 5 * time.Second

	serviceConfig = `{"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": %q}}`
)

// cluster is a connection for generated clients that goes on while one node is bad.
type cluster struct {
	withQuorum []*node
	// Logins go on through these connections while no node has a quorum.
	withoutQuorum []*node
}

// Each node has a connection of its own. With gRPC's round robin, the retry of a busy program can meet the same node again.
type node struct {
	*grpc.ClientConn
	failedAt atomic.Pointer[time.Time]
}

func connect(endpoints, caFile string) (*cluster, error) {
	// These credentials allow plain text on this machine only.
	security := local.NewCredentials()
	var err error
	if strings.HasPrefix(endpoints, "https://") {
		security = credentials.NewTLS(nil)
		if caFile != "" {
			if security, err = credentials.NewClientTLSFromFile(caFile, ""); err != nil {
				return nil, err
			}
		}
	}
	nodes := &cluster{}
	if nodes.withQuorum, err = dialAll(endpoints, security, "portcullis.quorum"); err != nil {
		return nil, err
	}
	nodes.withoutQuorum, err = dialAll(endpoints, security, "portcullis.v1.Login")
	return nodes, err
}

func dialAll(endpoints string, security credentials.TransportCredentials, healthName string) ([]*node, error) {
	var nodes []*node
	for _, endpoint := range strings.Split(endpoints, ",") {
		connection, err := dial(strings.TrimSpace(endpoint), security, healthName)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, &node{ClientConn: connection})
	}
	return nodes, nil
}

// dial returns a connection whose calls fail at once unless its node is SERVING under this name.
func dial(endpoint string, security credentials.TransportCredentials, healthName string) (*grpc.ClientConn, error) {
	address, err := url.Parse(endpoint)
	if err != nil || address.Port() == "" {
		return nil, fmt.Errorf("write each endpoint like https://node1.example.com:7600")
	}
	// Each attempt to connect resolves the name again, and so finds a node that has moved.
	addresses := manual.NewBuilderWithScheme("portcullis")
	addresses.InitialState(resolver.State{Addresses: []resolver.Address{{Addr: address.Host, ServerName: address.Hostname()}}})
	reconnects := backoff.DefaultConfig
	reconnects.MaxDelay = 2 * time.Second
	return grpc.Dial("portcullis:///cluster",
		grpc.WithResolvers(addresses),
		grpc.WithTransportCredentials(security),
		grpc.WithDefaultServiceConfig(fmt.Sprintf(serviceConfig, healthName)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnects, MinConnectTimeout: attemptTime}),
		// Pings find a frozen node. gRPC for Go sends them at most every ten seconds.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 2 * time.Second}),
	)
}

// orderOfAttempts spreads the calls over the nodes, and puts those last that have just failed.
func orderOfAttempts(nodes []*node) []*node {
	var preferred, avoided []*node
	for _, index := range rand.Perm(len(nodes)) {
		if failedAt := nodes[index].failedAt.Load(); failedAt != nil && time.Since(*failedAt) < avoidTime {
			avoided = append(avoided, nodes[index])
		} else {
			preferred = append(preferred, nodes[index])
		}
	}
	return append(preferred, avoided...)
}

// Invoke repeats a call until its deadline, so a write needs a RequestId.
func (c *cluster) Invoke(ctx context.Context, method string, request, response interface{}, options ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	return c.tryNodes(ctx, func(next *node) error {
		attempt, endAttempt := context.WithTimeout(ctx, attemptTime)
		defer endAttempt()
		return next.Invoke(attempt, method, request, response, options...)
	})
}

// NewStream opens a stream at one node. If the stream ends, open a new one.
func (c *cluster) NewStream(ctx context.Context, kind *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	opening, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	var stream grpc.ClientStream
	err := c.tryNodes(opening, func(next *node) (err error) {
		stream, err = next.NewStream(ctx, kind, method, options...)
		return err
	})
	return stream, err
}

// tryNodes goes from node to node until one gives a final answer, or the context ends.
func (c *cluster) tryNodes(ctx context.Context, attempt func(*node) error) error {
	for {
		for _, nodes := range [][]*node{c.withQuorum, c.withoutQuorum} {
			var err error
			for _, next := range orderOfAttempts(nodes) {
				if err = attempt(next); !isTemporary(err) || ctx.Err() != nil {
					return err
				}
				now := time.Now()
				next.failedAt.Store(&now)
			}
			select {
			case <-ctx.Done():
				return err
			case <-time.After(pause):
			}
		}
	}
}

func isTemporary(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.ResourceExhausted
}

// Close ends the connections to all nodes.
func (c *cluster) Close() {
	for index := range c.withQuorum {
		c.withQuorum[index].Close()
		c.withoutQuorum[index].Close()
	}
}
