// A client-go informer of the ConfigMaps in the namespace default. For each line on its standard input it prints its cache.
package main

import (
	"bufio"
	"fmt"
	"os"
	"sort"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	typed "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

// The arguments are the URL of a test's apiserver and its token.
func main() {
	config := &rest.Config{Host: os.Args[1], BearerToken: os.Args[2], TLSClientConfig: rest.TLSClientConfig{Insecure: true}}
	source := cache.NewListWatchFromClient(typed.NewForConfigOrDie(config).RESTClient(), "configmaps", "default", fields.Everything())
	informer := cache.NewSharedInformer(source, &corev1.ConfigMap{}, 0)
	go informer.Run(make(chan struct{}))
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var all []string
		for _, object := range informer.GetStore().List() {
			one := object.(*corev1.ConfigMap)
			all = append(all, one.Name+"="+one.Data["value"])
		}
		sort.Strings(all)
		fmt.Println(strings.Join(all, " "))
	}
}
