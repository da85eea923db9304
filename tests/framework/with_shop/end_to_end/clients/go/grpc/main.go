// Places, reads, lists and cancels an order over gRPC, with a client generated from Dockyard's protobuf files.
//
//	export DOCKYARD=/path/to/dockyard ORDERS_GRPC=127.0.0.1:9101 TOKEN=$(dockyard token ada)
//	go generate ./grpc  # needs buf
//	go run ./grpc
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	kernel "dockyard.example/clients/grpc/shop/kernel/v1"
	orders "dockyard.example/clients/grpc/shop/order/v1"
)

//go:generate buf generate $DOCKYARD/proto --path $DOCKYARD/proto/shop/order/v1/order.proto --include-imports --template ../buf.gen.yaml

func main() {
	// The token identifies the customer.
	ctx := metadata.AppendToOutgoingContext(context.Background(), "authorization", "Bearer "+os.Getenv("TOKEN"))
	connection, err := grpc.NewClient(os.Getenv("ORDERS_GRPC"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(err)
	defer connection.Close()
	client := orders.NewOrderServiceClient(connection)

	// The server responds when the order has finished, or after 20 seconds.
	placed, err := client.PlaceOrder(ctx, &orders.PlaceOrderRequest{
		IdempotencyKey: rand.Text(),
		Lines:          []*kernel.Line{{Sku: "lamp", Quantity: 2}},
		CardToken:      "tok_ok",
		ShipTo:         &kernel.Address{Name: "Ada", Street: "Quay 1", City: "Hamburg", Postcode: "20457", Zone: "DE"},
		WaitSeconds:    20,
	})
	check(err)
	order := placed.Order
	fmt.Println("placed", order.Status, order.Total.MinorUnits, order.Total.Currency)

	// Reads are eventually consistent. Pass the position of a write to read your own write.
	read, err := client.GetOrder(ctx, &orders.GetOrderRequest{OrderId: order.OrderId, After: placed.Position})
	check(err)
	fmt.Println("read", read.Order.Status)

	listed, err := client.ListOrders(ctx, &orders.ListOrdersRequest{After: placed.Position})
	check(err)
	fmt.Println("listed", listed.Orders[0].OrderId == order.OrderId)

	cancelled, err := client.CancelOrder(ctx, &orders.CancelOrderRequest{
		IdempotencyKey: rand.Text(), OrderId: order.OrderId, WaitSeconds: 20,
	})
	check(err)
	fmt.Println("cancelled", cancelled.Order.Status)

	_, err = client.GetOrder(ctx, &orders.GetOrderRequest{OrderId: "ord_unknown"})
	fmt.Println("error", reason(err))
}

// reason returns the stable error code that Dockyard attaches to every gRPC error.
func reason(err error) string {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.Reason
		}
	}
	return ""
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
