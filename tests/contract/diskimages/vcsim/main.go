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
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"
)

// exportable adds ExportVm, which vcsim lacks, by exporting a snapshot of the VM as it is.
type exportable struct{ *simulator.VirtualMachine }

func (vm *exportable) ExportVm(ctx *simulator.Context, _ *types.ExportVm) soap.HasFault {
	if state := vm.Runtime.PowerState; state != types.VirtualMachinePowerStatePoweredOff {
		fault := &types.InvalidPowerState{ExistingState: state}
		return &methods.ExportVmBody{Fault_: simulator.Fault("", fault)}
	}
	var snapshot simulator.VirtualMachineSnapshot
	snapshot.Vm, snapshot.Config = vm.Self, *vm.Config
	lease := snapshot.ExportSnapshot(ctx, nil).(*methods.ExportSnapshotBody).Res.Returnval
	return &methods.ExportVmBody{Res: &types.ExportVmResponse{Returnval: lease}}
}

func route(ctx *simulator.Context, call *simulator.Method) (mo.Reference, types.BaseMethodFault) {
	if vm, found := ctx.Map.Get(call.This).(*simulator.VirtualMachine); found && call.Name == "ExportVm" {
		call.This = types.ManagedObjectReference{} // or the session would look the VM up again
		return &exportable{vm}, nil
	}
	return nil, nil
}

func main() {
	model := simulator.VPX()
	flag.IntVar(&model.Machine, "vms", model.Machine, "")
	address := flag.String("address", "127.0.0.1", "")
	flag.Parse()
	model.Datastore = 2
	if err := model.Create(); err != nil {
		log.Fatal(err)
	}
	model.Map().Handler = route
	model.Service.TLS = new(tls.Config)
	model.Service.Listen = &url.URL{Host: *address + ":0", User: url.UserPassword("ops@vsphere.local", "secret")}
	fmt.Println(model.Service.NewServer().URL.Host)
	_, _ = io.Copy(io.Discard, os.Stdin)
}
