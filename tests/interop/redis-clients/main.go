// Usage: go-redis PORT... Prints each value that WAIT confirms.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	password := os.Getenv("REDISCLI_AUTH")
	options := &redis.FailoverOptions{
		MasterName: "kv-0", Username: "app", Password: password, SentinelUsername: "app", SentinelPassword: password,
	}
	for _, port := range os.Args[1:] {
		options.SentinelAddrs = append(options.SentinelAddrs, "127.0.0.1:"+port)
	}
	shard, ctx := redis.NewFailoverClient(options), context.Background()
	for i := 1; ; i++ {
		value := fmt.Sprint("go-redis-", i)
		pipe := shard.Pipeline()
		pipe.SAdd(ctx, "values", value)
		pipe.Incr(ctx, "__veena__")
		wait := pipe.Do(ctx, "WAIT", 1, 2000)
		_, err := pipe.Exec(ctx)
		if replicas, _ := wait.Int(); err == nil && replicas >= 1 {
			fmt.Println(value)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
