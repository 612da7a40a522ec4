// This program logs a device in, and asks whether it may publish to a topic.
//
// Usage: echo PASSWORD | go run . USER TOPIC
//
// Set PORTCULLIS_API_KEY, and optionally PORTCULLIS_ENDPOINT.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/local"
	"google.golang.org/grpc/metadata"

	portcullis "example.com/login/portcullis/v1"
)

//go:generate protoc -I ../../proto --go_out=. --go-grpc_out=. portcullis/v1/login.proto

const timeout = 10 * time.Second

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	input := bufio.NewScanner(os.Stdin)
	if len(os.Args) != 3 || !input.Scan() {
		return errors.New("pass a user name and a topic, and the password on standard input")
	}
	address := strings.TrimPrefix(os.Getenv("PORTCULLIS_ENDPOINT"), "http://")
	if address == "" {
		address = "127.0.0.1:7600"
	}

	// These credentials allow plain text on this machine only. For another one, use credentials.NewTLS.
	connection, err := grpc.Dial(address, grpc.WithTransportCredentials(local.NewCredentials()))
	if err != nil {
		return err
	}
	defer connection.Close()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+os.Getenv("PORTCULLIS_API_KEY"))
	return ask(ctx, portcullis.NewLoginClient(connection), os.Args[1], input.Bytes(), os.Args[2])
}

func ask(ctx context.Context, client portcullis.LoginClient, username string, password []byte, topic string) error {
	// An error means that the node could not decide. A wrong password is a response with the decision DENY.
	login, err := client.Authenticate(ctx, &portcullis.AuthenticateRequest{Username: username, Password: password})
	if err != nil {
		return err
	}
	if login.Decision != portcullis.Decision_ALLOW {
		fmt.Printf("login: DENY (%s)\n", login.Reason)
		return nil
	}
	fmt.Println("login: ALLOW")

	// The ticket tells any node which login this question belongs to.
	answer, err := client.Authorize(ctx, &portcullis.AuthorizeRequest{
		Username: username,
		Ticket:   login.Ticket,
		Accesses: []*portcullis.Access{{Action: portcullis.Action_PUBLISH, Topic: topic}},
	})
	if err != nil {
		return err
	}
	for _, permission := range answer.Permissions {
		fmt.Printf("publish to %s: %s\n", topic, permission.Decision)
	}
	return nil
}
