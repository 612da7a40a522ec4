package main

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"google.golang.org/grpc"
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

	serviceConfig = `{"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": %q}}`
)

// cluster is a connection for generated clients that goes on while one node is bad.
type cluster struct {
	withQuorum *grpc.ClientConn
	// Logins go on through this connection while no node has a quorum.
	anyNode *grpc.ClientConn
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
	if nodes.withQuorum, err = dial(endpoints, security, "portcullis.quorum"); err != nil {
		return nil, err
	}
	nodes.anyNode, err = dial(endpoints, security, "portcullis.v1.Login")
	return nodes, err
}

// dial spreads calls over the nodes that are SERVING under this name.
func dial(endpoints string, security credentials.TransportCredentials, healthName string) (*grpc.ClientConn, error) {
	var state resolver.State
	for _, endpoint := range strings.Split(endpoints, ",") {
		node, err := url.Parse(strings.TrimSpace(endpoint))
		if err != nil || node.Port() == "" {
			return nil, fmt.Errorf("write each endpoint like https://node1.example.com:7600")
		}
		state.Addresses = append(state.Addresses, resolver.Address{Addr: node.Host, ServerName: node.Hostname()})
	}
	addresses := manual.NewBuilderWithScheme("portcullis")
	addresses.InitialState(state)
	return grpc.Dial("portcullis:///cluster",
		grpc.WithResolvers(addresses),
		grpc.WithTransportCredentials(security),
		grpc.WithDefaultServiceConfig(fmt.Sprintf(serviceConfig, healthName)),
		// Pings find a frozen node. gRPC for Go sends them at most every ten seconds.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 2 * time.Second}),
	)
}

// Invoke repeats a call until its deadline, so a write needs a RequestId.
func (c *cluster) Invoke(ctx context.Context, method string, request, response interface{}, options ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	for {
		for _, connection := range []*grpc.ClientConn{c.withQuorum, c.anyNode} {
			attempt, endAttempt := context.WithTimeout(ctx, attemptTime)
			err := connection.Invoke(attempt, method, request, response, options...)
			endAttempt()
			code := status.Code(err)
			if code != codes.Unavailable && code != codes.DeadlineExceeded && code != codes.ResourceExhausted {
				return err
			}
			select {
			case <-ctx.Done():
				return err
			case <-time.After(pause):
			}
		}
	}
}

// NewStream opens a stream at a node with a quorum. If the stream ends, open a new one.
func (c *cluster) NewStream(ctx context.Context, kind *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.withQuorum.NewStream(ctx, kind, method, options...)
}

// Close ends the connections to all nodes.
func (c *cluster) Close() {
	c.withQuorum.Close()
	c.anyNode.Close()
}
