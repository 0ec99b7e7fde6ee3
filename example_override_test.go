package jatah_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/node/parts"
)

func ExampleNode_SetOverride() {
	ctx := context.Background()
	node, err := jatah.Start(ctx, jatah.Config{Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerHour(100)}}})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	api, _ := node.Lookup("api")

	err = node.SetOverride(parts.WithActor(ctx, "ann"), "api",
		jatah.Override{Key: "ada", Rate: jatah.PerHour(500), Until: time.Now().Add(24 * time.Hour)},
		jatah.Override{Key: "eve", Block: true, Note: "scrapes the catalog"})
	if err != nil {
		log.Fatal(err)
	}
	ada := api.Take(ctx, "ada", 300)
	eve := api.Take(ctx, "eve", 1)
	fmt.Println(ada.OK, eve.OK)

	if err := node.RemoveOverride(ctx, "api", jatah.Override{Key: "eve"}); err != nil {
		log.Fatal(err)
	}
	for _, o := range node.Inspect().Overrides("api") {
		fmt.Println(o.Key, o.Rate, "by", o.By)
	}
	// Output:
	// true false
	// ada 500/h by ann
}
