// Places, reads, lists and cancels an order over REST, with a client generated from the service's OpenAPI document.
//
//	export ORDERS=http://127.0.0.1:8101 TOKEN=$(dockyard token ada)
//	go generate ./rest
//	go run ./rest
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http"
	"os"

	"dockyard.example/clients/rest/orders"
)

//go:generate mkdir -p orders
//go:generate go tool oapi-codegen -generate types,client -package orders -o orders/orders.go $ORDERS/openapi.json

func main() {
	ctx := context.Background()
	client, err := orders.NewClientWithResponses(os.Getenv("ORDERS"), orders.WithRequestEditorFn(authorise))
	check(err)

	// The server responds when the order has finished, or after 20 seconds.
	wait := "wait=20"
	placed, err := client.PlaceOrderWithResponse(ctx,
		&orders.PlaceOrderParams{IdempotencyKey: rand.Text(), Prefer: &wait},
		orders.OrderIn{
			Lines:     []orders.OrderLineIn{{Sku: "lamp", Quantity: 2}},
			CardToken: "tok_ok",
			ShipTo:    orders.AddressIn{Name: "Ada", Street: "Quay 1", City: "Hamburg", Postcode: "20457", Zone: "DE"},
		})
	check(err)
	order := expect(placed.JSON201, placed)
	fmt.Println("placed", order.Status, order.Total.MinorUnits, order.Total.Currency)

	// Reads are eventually consistent. Pass the position of a write to read your own write.
	after := &placed.Headers201.DockyardPosition
	read, err := client.GetOrderWithResponse(ctx, order.OrderId, &orders.GetOrderParams{DockyardAfter: after})
	check(err)
	fmt.Println("read", expect(read.JSON200, read).Status)

	listed, err := client.ListOrdersWithResponse(ctx, &orders.ListOrdersParams{DockyardAfter: after})
	check(err)
	fmt.Println("listed", expect(listed.JSON200, listed).Orders[0].OrderId == order.OrderId)

	cancelled, err := client.CancelOrderWithResponse(ctx, order.OrderId,
		&orders.CancelOrderParams{IdempotencyKey: rand.Text(), Prefer: &wait}, orders.CancelOrderJSONRequestBody{})
	check(err)
	fmt.Println("cancelled", expect(cancelled.JSON200, cancelled).Status)

	missing, err := client.GetOrderWithResponse(ctx, "ord_unknown", nil)
	check(err)
	fmt.Println("error", expect(missing.ApplicationproblemJSON404, missing).Code)
}

// authorise adds the access token, which identifies the customer, to a request.
func authorise(_ context.Context, request *http.Request) error {
	request.Header.Set("Authorization", "Bearer "+os.Getenv("TOKEN"))
	return nil
}

// expect returns the body for the expected status code, and exits if the response has another status code.
func expect[T any](body *T, response interface{ GetBody() []byte }) *T {
	if body == nil {
		log.Fatalf("unexpected response: %s", response.GetBody())
	}
	return body
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
