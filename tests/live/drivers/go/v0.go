// A scheduler on mesos-go's v0 driver.
package main

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/mesos/mesos-go/api/v0/auth"
	"github.com/mesos/mesos-go/api/v0/auth/sasl"
	_ "github.com/mesos/mesos-go/api/v0/auth/sasl/mech/crammd5"
	_ "github.com/mesos/mesos-go/api/v0/detector/zoo"
	mesos "github.com/mesos/mesos-go/api/v0/mesosproto"
	util "github.com/mesos/mesos-go/api/v0/mesosutil"
	"github.com/mesos/mesos-go/api/v0/scheduler"
)

var loopback = net.IPv4(127, 0, 0, 1)

type v0Driver = scheduler.SchedulerDriver

type v0Scheduler struct {
	frameworkID string
	agent       atomic.Pointer[mesos.SlaveID]
}

func (s *v0Scheduler) Registered(driver v0Driver, id *mesos.FrameworkID, master *mesos.MasterInfo) {
	s.frameworkID = id.GetValue()
	s.Reregistered(driver, master)
}

func (s *v0Scheduler) Reregistered(_ v0Driver, master *mesos.MasterInfo) {
	emit(event{"event": "registered", "id": s.frameworkID, "port": master.GetPort()})
}

func (s *v0Scheduler) ResourceOffers(driver v0Driver, offers []*mesos.Offer) {
	for _, offer := range offers {
		s.agent.Store(offer.SlaveId)
		free := map[string]float64{}
		for _, resource := range offer.Resources {
			free[resource.GetName()] += resource.GetScalar().GetValue()
		}
		var tasks []*mesos.TaskInfo
		for _, launch := range takeLaunches(free["cpus"], free["mem"]) {
			task := util.NewTaskInfo(launch.ID, util.NewTaskID(launch.ID), offer.SlaveId, v0Resources(taskMem))
			if launch.Shell != "" {
				task.Command = util.NewCommandInfo(launch.Shell)
			} else {
				task.Executor = util.NewExecutorInfo(util.NewExecutorID(executorID), util.NewCommandInfo(*executorCommand()))
				task.Executor.Resources, task.Data = v0Resources(64), []byte(launch.Data)
			}
			tasks = append(tasks, task)
		}
		// A disconnected driver reports the tasks as lost.
		_, _ = driver.LaunchTasks([]*mesos.OfferID{offer.Id}, tasks, &mesos.Filters{RefuseSeconds: ptr(refuseSeconds())})
	}
}

func v0Resources(mem float64) []*mesos.Resource {
	return []*mesos.Resource{util.NewScalarResource("cpus", taskCPUs), util.NewScalarResource("mem", mem)}
}

func (*v0Scheduler) StatusUpdate(_ v0Driver, status *mesos.TaskStatus) {
	emit(event{"event": "update", "id": status.TaskId.GetValue(), "state": status.GetState().String(), "reason": status.GetReason().String()})
}

func (*v0Scheduler) FrameworkMessage(_ v0Driver, _ *mesos.ExecutorID, _ *mesos.SlaveID, data string) {
	emit(event{"event": "message", "data": data})
}

func (*v0Scheduler) ExecutorLost(_ v0Driver, _ *mesos.ExecutorID, _ *mesos.SlaveID, status int) {
	emit(event{"event": "executor lost", "status": status})
}

func (*v0Scheduler) Error(_ v0Driver, message string) {
	emit(event{"event": "error", "message": message})
}
func (*v0Scheduler) Disconnected(v0Driver)                   {}
func (*v0Scheduler) OfferRescinded(v0Driver, *mesos.OfferID) {}
func (*v0Scheduler) SlaveLost(v0Driver, *mesos.SlaveID)      {}

func runV0(master, principal, secret string) {
	s := &v0Scheduler{}
	config := scheduler.DriverConfig{
		Scheduler:        s,
		Framework:        &mesos.FrameworkInfo{User: ptr(""), Name: ptr("v0"), Checkpoint: ptr(true), FailoverTimeout: ptr[float64](failoverSeconds)},
		Master:           master,
		HostnameOverride: "localhost",
		BindingAddress:   loopback,
		WithAuthContext: func(ctx context.Context) context.Context {
			return sasl.WithBindingAddress(auth.WithLoginProvider(ctx, sasl.ProviderName), loopback)
		},
	}
	if principal != "" {
		config.Credential = &mesos.Credential{Principal: &principal, Secret: &secret}
	}
	driver, err := scheduler.NewMesosSchedulerDriver(config)
	check(err)
	_, err = driver.Start()
	check(err)
	readCommands(func(c command) {
		// The test repeats a command that has no effect.
		switch c.Op {
		case "kill":
			_, _ = driver.KillTask(util.NewTaskID(c.ID))
		case "message":
			_, _ = driver.SendFrameworkMessage(util.NewExecutorID(executorID), s.agent.Load(), c.Data)
		case "reconcile":
			_, _ = driver.ReconcileTasks(nil)
		case "revive":
			_, _ = driver.ReviveOffers()
		case "teardown":
			_, _ = driver.Stop(false)
		}
	})
}
