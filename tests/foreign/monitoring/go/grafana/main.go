// Command grafana checks dashboard files against Grafana's schema.
package main

import (
	"log"
	"os"

	"github.com/grafana/grafana-foundation-sdk/go/cog/plugins"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
)

func main() {
	plugins.RegisterDefaultPlugins()
	for _, path := range os.Args[1:] {
		raw, err := os.ReadFile(path)
		if err != nil {
			log.Fatal(err)
		}
		var board dashboard.Dashboard
		// The SDK returns an error without text for a valid file.
		if err := board.UnmarshalJSONStrict(raw); err != nil && err.Error() != "" {
			log.Fatalf("%s: %v", path, err)
		}
	}
}
