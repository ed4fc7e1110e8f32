// Runs the parts of Argo CD that sync: argocd controller|repo-server FLAG…, and argocd cache ADDRESS in place of Redis.
// Argo CD's own main package also contains its web UI, which is not in the Go module.
package main

import (
	"log"
	"os"

	"github.com/alicebob/miniredis/v2"
	controller "github.com/argoproj/argo-cd/v3/cmd/argocd-application-controller/commands"
	reposerver "github.com/argoproj/argo-cd/v3/cmd/argocd-repo-server/commands"
	"github.com/spf13/cobra"
)

func main() {
	switch os.Args[1] {
	case "controller":
		run(controller.NewCommand())
	case "repo-server":
		run(reposerver.NewCommand())
	case "cache":
		if err := miniredis.NewMiniRedis().StartAddr(os.Args[2]); err != nil {
			log.Fatal(err)
		}
		select {}
	default:
		log.Fatalf("%s is not a part of Argo CD", os.Args[1])
	}
}

func run(command *cobra.Command) {
	command.SetArgs(os.Args[2:])
	if err := command.Execute(); err != nil {
		log.Fatal(err)
	}
}
