//! `MesosSchedulerDriver`: translates each method into a v1 call.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use jni::JNIEnv;
use jni::objects::{JByteArray, JObject};
use jni::sys::{jboolean, jobject};
use mesolith_framework::calls;
use protocol::v1::TaskStatus;
use protocol::v1::offer::Operation;
use protocol::v1::scheduler::call::{self, Type};
use protocol::v1::scheduler::{Call, OfferConstraints};

use super::convert::{collection, message, message_field, optional_field, string, string_field};
use super::driver::{self, DRIVER};
use super::scheduler_callbacks::{self, SCHEDULER, acknowledges_implicitly};
use crate::runtime;
use crate::runtime::lifecycle::{Commands, Driver};
use crate::scheduler;

native!("MesosSchedulerDriver_initialize", |env, this| {
    DRIVER.set(env, this, Arc::new(Driver::<Call>::new()))
});

native!("MesosSchedulerDriver_finalize", |env, this| { DRIVER.release(env, this) });

native!("MesosSchedulerDriver_start", |env, this| -> jobject {
    driver::start(env, this, &SCHEDULER, launch)
});

native!("MesosSchedulerDriver_stop", |env, this, failover: jboolean| -> jobject {
    let teardown = (failover == 0).then(|| calls::of(Type::Teardown));
    driver::with(env, this, |driver| driver.stop(teardown))
});

native!("MesosSchedulerDriver_abort", |env, this| -> jobject {
    driver::with::<Call>(env, this, Driver::abort)
});

native!("MesosSchedulerDriver_join", |env, this| -> jobject {
    driver::with::<Call>(env, this, Driver::join)
});

fn launch(env: &mut JNIEnv<'_>, this: &JObject<'_>, commands: Commands<Call>) -> Result<()> {
    let credential = message_field(env, this, "credential", "Protos$Credential")?;
    let config = scheduler::config(&string_field(env, this, "master")?, credential)?;
    let framework = message_field(env, this, "framework", "Protos$FrameworkInfo")?;
    let subscribe = call::Subscribe {
        framework_info: calls::with_defaults(framework.context("the FrameworkInfo is null")?),
        suppressed_roles: match optional_field(
            env,
            this,
            "suppressedRoles",
            "Ljava/util/Collection;",
        )? {
            Some(roles) => collection(env, &roles.l()?, string)?,
            None => Vec::new(),
        },
        offer_constraints: None,
    };
    let notices = scheduler_callbacks::spawn(env, this)?;
    runtime::spawn(scheduler::run_driver(config, subscribe, commands, notices))
}

/// Exports a method whose parameters are all objects. Its body returns the call to send, if any.
macro_rules! call {
    ($name:expr, |$env:ident $(, $argument:ident)*| $body:expr) => {
        native!(concat!("MesosSchedulerDriver_", $name), |$env, this $(, $argument: JObject<'_>)*| -> jobject {
            let call = $body;
            send($env, this, call)
        });
    };
}

fn send(
    env: &mut JNIEnv<'_>,
    this: &JObject<'_>,
    call: impl Into<Option<Call>>,
) -> Result<jobject> {
    driver::with(env, this, |driver| match call.into() {
        Some(call) => driver.send(call),
        None => driver.status(),
    })
}

call!("requestResources", |env, requests| {
    let request = Some(call::Request { requests: collection(env, &requests, message)? });
    Call { request, ..calls::of(Type::Request) }
});

call!(
    "launchTasks__Lorg_apache_mesos_Protos_00024OfferID_2Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2",
    |env, offer, tasks, filters| {
        let offers = vec![message(env, &offer)?];
        calls::launch(offers, collection(env, &tasks, message)?, message(env, &filters)?)
    }
);

call!(
    "launchTasks__Ljava_util_Collection_2Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2",
    |env, offers, tasks, filters| {
        let offers = collection(env, &offers, message)?;
        calls::launch(offers, collection(env, &tasks, message)?, message(env, &filters)?)
    }
);

call!("acceptOffers", |env, offers, operations, filters| {
    let operations: Vec<Operation> = collection(env, &operations, message)?;
    ensure!(
        operations.iter().all(|operation| operation.id.is_none()),
        "MesosSchedulerDriver has no operation feedback; remove the operation ID or use V1Mesos"
    );
    calls::accept(collection(env, &offers, message)?, operations, message(env, &filters)?)
});

call!("declineOffer", |env, offer, filters| {
    calls::decline(vec![message(env, &offer)?], message(env, &filters)?)
});

call!("killTask", |env, task| calls::kill(message(env, &task)?));

call!("reviveOffers__", |env| calls::of(Type::Revive));

call!("suppressOffers__", |env| calls::of(Type::Suppress));

// An empty collection means no role here, but all roles in a v1 call.
call!("reviveOffers__Ljava_util_Collection_2", |env, roles| {
    let roles = Some(collection(env, &roles, string)?).filter(|roles| !roles.is_empty());
    roles.map(|roles| Call { revive: Some(call::Revive { roles }), ..calls::of(Type::Revive) })
});

call!("suppressOffers__Ljava_util_Collection_2", |env, roles| {
    let roles = Some(collection(env, &roles, string)?).filter(|roles| !roles.is_empty());
    roles
        .map(|roles| Call { suppress: Some(call::Suppress { roles }), ..calls::of(Type::Suppress) })
});

native!("MesosSchedulerDriver_acknowledgeStatusUpdate", |env,
                                                         this,
                                                         status: JObject<'_>|
 -> jobject {
    ensure!(
        !acknowledges_implicitly(env, this)?,
        "cannot acknowledge a status update: the driver uses implicit acknowledgements"
    );
    let call = calls::acknowledge(message(env, &status)?);
    send(env, this, call)
});

call!("sendFrameworkMessage", |env, executor, agent, data| {
    let message = call::Message {
        executor_id: message(env, &executor)?,
        agent_id: message(env, &agent)?,
        data: env.convert_byte_array(JByteArray::from(data))?,
    };
    Call { message: Some(message), ..calls::of(Type::Message) }
});

call!("reconcileTasks", |env, statuses| {
    let task =
        |it: TaskStatus| call::reconcile::Task { task_id: it.task_id, agent_id: it.agent_id };
    calls::reconcile(collection(env, &statuses, message)?.into_iter().map(task).collect())
});

call!("updateFramework", |env, framework, roles| update_framework(env, &framework, &roles, None)?);

call!("updateFrameworkWithConstraints", |env, framework, roles, constraints| {
    let constraints = message(env, &constraints)?;
    update_framework(env, &framework, &roles, Some(constraints))?
});

fn update_framework(
    env: &mut JNIEnv<'_>,
    framework: &JObject<'_>,
    suppressed_roles: &JObject<'_>,
    offer_constraints: Option<OfferConstraints>,
) -> Result<Call> {
    let update = call::UpdateFramework {
        framework_info: calls::with_defaults(message(env, framework)?),
        suppressed_roles: collection(env, suppressed_roles, string)?,
        offer_constraints,
    };
    Ok(Call { update_framework: Some(update), ..calls::of(Type::UpdateFramework) })
}
