// An executor on mesos-go's v0 driver. It echoes messages, and finishes a task once the file named by its data exists.
package main

import (
	"os"
	"time"

	"github.com/mesos/mesos-go/api/v0/executor"
	mesos "github.com/mesos/mesos-go/api/v0/mesosproto"
)

type executorDriver = executor.ExecutorDriver

type echoExecutor struct{}

func report(driver executorDriver, id *mesos.TaskID, state mesos.TaskState) {
	_, err := driver.SendStatusUpdate(&mesos.TaskStatus{TaskId: id, State: &state})
	check(err)
}

func (echoExecutor) LaunchTask(driver executorDriver, task *mesos.TaskInfo) {
	report(driver, task.TaskId, mesos.TaskState_TASK_RUNNING)
	go func() {
		for ; ; time.Sleep(50 * time.Millisecond) {
			if _, err := os.Stat(string(task.Data)); err == nil {
				report(driver, task.TaskId, mesos.TaskState_TASK_FINISHED)
				return
			}
		}
	}()
}

func (echoExecutor) KillTask(driver executorDriver, id *mesos.TaskID) {
	report(driver, id, mesos.TaskState_TASK_KILLED)
}

func (echoExecutor) FrameworkMessage(driver executorDriver, data string) {
	if data == "exit" {
		os.Exit(3)
	}
	_, err := driver.SendFrameworkMessage("echo " + os.ExpandEnv(data))
	check(err)
}

// Disconnected leaves a file in the sandbox, for which the test waits before it restarts the agent.
func (echoExecutor) Disconnected(executorDriver) { check(os.WriteFile("disconnected", nil, 0o644)) }

func (echoExecutor) Registered(executorDriver, *mesos.ExecutorInfo, *mesos.FrameworkInfo, *mesos.SlaveInfo) {
}
func (echoExecutor) Reregistered(executorDriver, *mesos.SlaveInfo) {}
func (echoExecutor) Shutdown(executorDriver)                       {}
func (echoExecutor) Error(_ executorDriver, message string)        { panic(message) }

func runExecutor() {
	driver, err := executor.NewMesosExecutorDriver(executor.DriverConfig{Executor: echoExecutor{}, HostnameOverride: "localhost", BindingAddress: loopback})
	check(err)
	_, err = driver.Run()
	check(err)
}
