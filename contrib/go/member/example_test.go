package member_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	"veena/client"
	"veena/member"
)

func Example() {
	var broker member.Broker // your storage
	m, err := member.New(member.Config{ID: "b1", Addr: "b1.example.com:9092", Dir: "/srv/b1",
		Veena: client.Config{URLs: []string{"https://n1:7942", "https://n2:7942"}, TokenFile: "broker.token"}}, broker)
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := m.Run(ctx); err != nil {
		log.Print(err)
	}
}

func ExampleLeader_Write() {
	var m *member.Member                                                // from member.New
	var appendToLog func(member.Partition, member.Stamp) (int64, error) // your storage

	leader, err := m.Leader("orders", 0)
	if err == nil {
		_, err = leader.Write(context.Background(), func() (int64, error) {
			return appendToLog(leader.Partition(), leader.Stamp())
		})
	}
	switch {
	case err == nil:
		fmt.Println("acknowledge the write")
	case errors.Is(err, member.ErrNotLeader), errors.Is(err, member.ErrUnavailable):
		fmt.Println("nothing was written; the client may retry")
	default:
		fmt.Println("the write may survive or not")
	}
}

func ExamplePosition_EndOf() {
	run := func(epoch uint64, start int64) member.Run {
		return member.Run{Epoch: epoch, Start: start}
	}
	leader := member.Position{End: 9, Runs: []member.Run{run(1, 0), run(3, 5)}}
	follower := member.Position{End: 7, Runs: []member.Run{run(1, 0), run(2, 4)}}

	epoch, leaderEnd := leader.EndOf(follower.LastEpoch())
	_, followerEnd := follower.EndOf(epoch)
	fmt.Printf("both have epoch %d; truncate to the lower of %d and %d", epoch, leaderEnd, followerEnd)
	// Output: both have epoch 1; truncate to the lower of 5 and 4
}
