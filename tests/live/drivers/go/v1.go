// A scheduler on mesos-go's v1 HTTP client.
package main

import (
	"context"
	"log"
	"os/user"
	"strings"
	"sync/atomic"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/httpcli"
	"github.com/mesos/mesos-go/api/v1/lib/httpcli/httpsched"
	"github.com/mesos/mesos-go/api/v1/lib/resources"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler/calls"
)

type v1Subscription struct {
	caller      calls.Caller
	frameworkID string
}

type v1Scheduler struct {
	info    mesos.FrameworkInfo
	current atomic.Pointer[v1Subscription]
}

func (s *v1Scheduler) send(call *scheduler.Call) {
	current := s.current.Load()
	if err := calls.CallNoData(context.Background(), current.caller, call.With(calls.Framework(current.frameworkID))); err != nil {
		log.Print(err)
	}
}

// subscribe handles events until the stream ends.
func (s *v1Scheduler) subscribe(caller calls.Caller) error {
	stream, err := caller.Call(context.Background(), calls.Subscribe(&s.info))
	if err != nil {
		return err
	}
	defer stream.Close()
	for {
		var e scheduler.Event
		if err := stream.Decode(&e); err != nil {
			return err
		}
		switch e.Type {
		case scheduler.Event_SUBSCRIBED:
			s.info.ID = e.Subscribed.FrameworkID
			s.current.Store(&v1Subscription{caller, s.info.ID.Value})
			emit(event{"event": "registered", "id": s.info.ID.Value, "port": e.Subscribed.MasterInfo.GetPort()})
		case scheduler.Event_OFFERS:
			for _, offer := range e.Offers.Offers {
				s.accept(offer)
			}
		case scheduler.Event_UPDATE:
			status := e.Update.Status
			if len(status.UUID) > 0 {
				s.send(calls.Acknowledge(status.AgentID.Value, status.TaskID.Value, status.UUID))
			}
			emit(event{"event": "update", "id": status.TaskID.Value, "state": status.GetState().String(), "reason": status.GetReason().String()})
		case scheduler.Event_ERROR:
			emit(event{"event": "error", "message": e.Error.Message})
		}
	}
}

func (s *v1Scheduler) accept(offer mesos.Offer) {
	cpus, _ := resources.CPUs(offer.Resources...)
	mem, _ := resources.Memory(offer.Resources...)
	var tasks []mesos.TaskInfo
	for _, launch := range takeLaunches(cpus, float64(mem)) {
		task := mesos.TaskInfo{Name: launch.ID, TaskID: mesos.TaskID{Value: launch.ID}, AgentID: offer.AgentID, Resources: v1Resources(taskMem)}
		if launch.Shell != "" {
			task.Command = &mesos.CommandInfo{Value: ptr(launch.Shell)}
		} else {
			task.Executor = &mesos.ExecutorInfo{ExecutorID: mesos.ExecutorID{Value: executorID}, Command: &mesos.CommandInfo{Value: executorCommand()}}
			task.Executor.Type = mesos.ExecutorInfo_CUSTOM
			task.Executor.Resources, task.Data = v1Resources(64), []byte(launch.Data)
		}
		tasks = append(tasks, task)
	}
	call := calls.Accept(calls.OfferOperations{calls.OpLaunch(tasks...)}.WithOffers(offer.ID))
	call.Accept.Filters = &mesos.Filters{RefuseSeconds: ptr(refuseSeconds())}
	// The response waits for the commit, which must not delay the next event.
	go s.send(call)
}

func v1Resources(mem float64) []mesos.Resource {
	return []mesos.Resource{resources.NewCPUs(taskCPUs).Resource, resources.NewMemory(mem).Resource}
}

func runV1(encoding, masters string) {
	codec := codecs.ByMediaType[codecs.MediaTypeProtobuf]
	if encoding == "json" {
		codec = codecs.ByMediaType[codecs.MediaTypeJSON]
	}
	account, err := user.Current()
	check(err)
	s := &v1Scheduler{info: mesos.FrameworkInfo{User: account.Username, Name: encoding, Checkpoint: ptr(true), FailoverTimeout: ptr[float64](failoverSeconds)}}
	go func() {
		for ; ; time.Sleep(100 * time.Millisecond) {
			for _, master := range strings.Split(masters, ",") {
				client := httpcli.New(httpcli.Endpoint("http://"+master+"/api/v1/scheduler"), httpcli.Codec(codec), httpcli.Do(httpcli.With(httpcli.Timeout(time.Minute))))
				// After a redirected SUBSCRIBE, this version still sends other calls to the follower.
				log.Print(s.subscribe(httpsched.NewCaller(client, httpsched.MaxRedirects(0))))
			}
		}
	}()
	readCommands(func(c command) {
		switch c.Op {
		case "kill":
			s.send(calls.Kill(c.ID, ""))
		case "reconcile":
			s.send(calls.Reconcile())
		case "revive":
			s.send(calls.Revive())
		case "teardown":
			s.send(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
		}
	})
}
