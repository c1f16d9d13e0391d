package client_test

import (
	"context"
	"fmt"
	"log"

	"veena/client"
)

func Example() {
	ctx := context.Background()
	c, err := client.New(client.Config{URLs: []string{"https://n1:7942", "https://n2:7942"}, TokenFile: "app.token"})
	if err != nil {
		log.Fatal(err)
	}
	_, err = c.CreateTopic(ctx, client.Topic{Name: "orders", Partitions: 6, Replicas: 3, MinInSync: 2})
	if err != nil && client.Code(err) != "topic_exists" {
		log.Fatal(err)
	}
	routes, err := c.WatchRoutes(ctx, "orders")
	if err != nil {
		log.Fatal(err)
	}
	for table := routes.Table(); table.TopicID != ""; table = routes.Table() {
		fmt.Println("orders/0 is at", table.Routes[0].Addr)
		<-table.Outdated()
	}
}
