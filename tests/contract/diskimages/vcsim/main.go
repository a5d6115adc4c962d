// govmomi's vCenter simulator with -vms VMs on its standalone host and in its cluster each. It prints
// its address, and ends with its standard input. Datastores are directories in $TMPDIR.
package main

import (
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"log"
	"net/url"
	"os"

	"github.com/vmware/govmomi/simulator"
)

func main() {
	model := simulator.VPX()
	flag.IntVar(&model.Machine, "vms", model.Machine, "")
	address := flag.String("address", "127.0.0.1", "")
	flag.Parse()
	model.Datastore = 2
	if err := model.Create(); err != nil {
		log.Fatal(err)
	}
	model.Service.TLS = new(tls.Config)
	model.Service.Listen = &url.URL{Host: *address + ":0", User: url.UserPassword("ops@vsphere.local", "secret")}
	fmt.Println(model.Service.NewServer().URL.Host)
	_, _ = io.Copy(io.Discard, os.Stdin)
}
