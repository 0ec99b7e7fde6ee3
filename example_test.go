package jatah_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jatah-io/jatah"
)

func Example() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{}) // one node, no network
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	api, err := node.Limit(jatah.Limit{Name: "api", Rate: jatah.PerHour(1), Burst: 2})
	if err != nil {
		log.Fatal(err)
	}
	for range 3 {
		d := api.Take(ctx, "user:42", 1)
		fmt.Println(d.OK, d.Remaining)
	}
	// Output:
	// true 1
	// true 0
	// false 0
}

// Each process of a cluster runs this code, on its own host.
func ExampleStart_cluster() {
	secret, err := base64.StdEncoding.DecodeString(os.Getenv("JATAH_SECRET")) // openssl rand -base64 32
	if err != nil {
		log.Fatal(err)
	}
	node, err := jatah.Start(context.Background(), jatah.Config{
		Bind:   "0.0.0.0:7946",
		Join:   []string{"app1:7946", "app2:7946", "app3:7946"},
		Secret: secret,
		Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100)}},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close() // hands this node's keys to the others
}

func ExampleLimiter_Take() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{
		{Name: "api", Rate: jatah.PerHour(1), Burst: 20},
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	api, _ := node.Lookup("api")

	fmt.Println(api.Take(ctx, "user:42", 1))
	fmt.Println(api.Take(ctx, "user:42", 21))
	fmt.Println(api.Take(ctx, "", 1))
	// Output:
	// allowed, 19 left
	// denied, waiting will not help
	// jatah: invalid request: the key is empty
}

// This loop sends one mail every 10 ms.
func ExampleLimiter_Wait() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{
		{Name: "mail", Rate: jatah.PerSecond(100), Burst: 1},
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	mail, _ := node.Lookup("mail")

	for i := range 3 {
		if _, err := mail.Wait(ctx, "smtp", 1); err != nil {
			log.Fatal(err)
		}
		fmt.Println("sent", i)
	}
	// Output:
	// sent 0
	// sent 1
	// sent 2
}

// A language model reports only at the end how many tokens an answer took.
func ExampleLimiter_Reserve() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{
		{Name: "tokens", Rate: jatah.PerDay(100), Burst: 10_000},
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	tokens, _ := node.Lookup("tokens")

	r, d := tokens.Reserve(ctx, "tenant:7", 4_000, time.Minute) // the most that this prompt can cost
	if !d.OK {
		fmt.Println(d)
		return
	}
	defer r.Cancel(ctx) // gives all back, unless Commit comes first
	fmt.Println("during the call:", d.Remaining)
	fmt.Println("after the call:", r.Commit(ctx, 1_200).Decisions[0].Remaining)
	// Output:
	// during the call: 6000
	// after the call: 8800
}

// Each user may run one upload at a time.
func ExampleLimiter_Acquire() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{
		{Name: "uploads", Algorithm: jatah.Concurrency, Max: 1},
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	uploads, _ := node.Lookup("uploads")

	permit, first := uploads.Acquire(ctx, "ada", 0)
	defer permit.Release(ctx)
	_, second := uploads.Acquire(ctx, "ada", 0)
	fmt.Println(first.OK, second.OK)
	// Output:
	// true false
}

func ExampleLimiter_Plan() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{
		{Name: "api", Rate: jatah.PerDay(10), Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerDay(100)}}},
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	api, _ := node.Lookup("api")

	pro, err := api.Plan("pro")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(api.Take(ctx, "ada", 1))
	fmt.Println(pro.Take(ctx, "bob", 1))
	// Output:
	// allowed, 9 left
	// allowed, 99 left
}

func ExampleLimiter_Cost() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{
		{Name: "api", Rate: jatah.PerDay(200), Costs: map[string]int64{"/export": 100, "/search/*": 5}},
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	api, _ := node.Lookup("api")

	for _, route := range []string{"/export", "/search/shoes", "/profile"} {
		fmt.Println(route, api.Take(ctx, "user:42", api.Cost(route)).Remaining)
	}
	// Output:
	// /export 100
	// /search/shoes 95
	// /profile 94
}

// A login must pass two limits. A denied attempt is charged to neither.
func ExampleNode_TakeAll() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{
		{Name: "account", Rate: jatah.PerHour(1)},
		{Name: "address", Rate: jatah.PerHour(10)},
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	for range 2 {
		r := node.TakeAll(ctx, []jatah.Request{
			{Limit: "account", Key: "ada", Cost: 1},
			{Limit: "address", Key: "203.0.113.7", Cost: 1},
		})
		fmt.Println(r.OK, r.Violated)
	}
	// Output:
	// true []
	// false [account]
}

func ExampleNode_Inspect() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{
		{Name: "api", Rate: jatah.PerHour(100)},
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	api, _ := node.Lookup("api")

	api.Take(ctx, "ada", 30)
	api.Take(ctx, "bob", 5)
	top, err := node.Inspect().Top(ctx, "api", 10)
	if err != nil {
		log.Fatal(err)
	}
	for _, k := range top.Limits[0].Used {
		fmt.Println(k.Key, k.Used)
	}
	// Output:
	// ada 30
	// bob 5
}

func ExampleLimit_Capacity() {
	sms := jatah.Limit{Name: "sms", Rates: []jatah.Rate{jatah.PerMinute(2), jatah.PerDay(20)}}
	fmt.Println(sms.Capacity())
	// Output: 2
}
