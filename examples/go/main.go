// This program logs a device in, and asks whether it may publish to a topic.
//
// Usage: echo PASSWORD | go run . USER TOPIC
//
// Set PORTCULLIS_API_KEY, and optionally PORTCULLIS_ENDPOINT (all nodes, with commas) and PORTCULLIS_CA_FILE.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"google.golang.org/grpc/metadata"

	portcullis "example.com/login/portcullis/v1"
)

//go:generate protoc -I ../../proto --go_out=. --go-grpc_out=. portcullis/v1/login.proto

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
	endpoints := os.Getenv("PORTCULLIS_ENDPOINT")
	if endpoints == "" {
		endpoints = "http://127.0.0.1:7600"
	}
	nodes, err := connect(endpoints, os.Getenv("PORTCULLIS_CA_FILE"))
	if err != nil {
		return err
	}
	defer nodes.Close()
	ctx := metadata.AppendToOutgoingContext(context.Background(), "authorization", "Bearer "+os.Getenv("PORTCULLIS_API_KEY"))
	return ask(ctx, portcullis.NewLoginClient(nodes), os.Args[1], input.Bytes(), os.Args[2])
}

func ask(ctx context.Context, client portcullis.LoginClient, username string, password []byte, topic string) error {
	// An error means that no node could decide. A wrong password is a response with the decision DENY.
	login, err := client.Authenticate(ctx, &portcullis.AuthenticateRequest{Username: username, Password: password, FailIfUndecided: true})
	if err != nil {
		return err
	}
	if login.Decision != portcullis.Decision_ALLOW {
		fmt.Printf("login: DENY (%s)\n", login.Reason)
		return nil
	}
	fmt.Println("login: ALLOW")

	// The ticket tells any node which login this request belongs to.
	answer, err := client.Authorize(ctx, &portcullis.AuthorizeRequest{
		Username:        username,
		Ticket:          login.Ticket,
		FailIfUndecided: true,
		Accesses:        []*portcullis.Access{{Action: portcullis.Action_PUBLISH, Topic: topic}},
	})
	if err != nil {
		return err
	}
	for _, permission := range answer.Permissions {
		fmt.Printf("publish to %s: %s\n", topic, permission.Decision)
	}
	return nil
}
