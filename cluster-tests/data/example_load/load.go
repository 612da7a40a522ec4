// For each line of input, this program makes that many concurrent logins with the Go example, and prints how many have failed.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/metadata"

	portcullis "example.com/login/portcullis/v1"
)

func main() {
	nodes, err := connect(os.Getenv("PORTCULLIS_ENDPOINT"), "")
	if err != nil {
		log.Fatal(err)
	}
	client := portcullis.NewLoginClient(nodes)
	ctx := metadata.AppendToOutgoingContext(context.Background(), "authorization", "Bearer "+os.Getenv("PORTCULLIS_API_KEY"))
	for {
		var count int
		if _, err := fmt.Scanln(&count); err != nil {
			return
		}
		var failed atomic.Int64
		var calls sync.WaitGroup
		calls.Add(count)
		for number := 0; number < count; number++ {
			go func() {
				defer calls.Done()
				login, err := client.Authenticate(ctx, &portcullis.AuthenticateRequest{Username: "meter-001", Password: []byte("secret-001")})
				if err != nil || login.Decision != portcullis.Decision_ALLOW {
					failed.Add(1)
				}
			}()
		}
		calls.Wait()
		fmt.Println(failed.Load())
	}
}
