//! Associates Java objects with native values. The `long` fields that Mesos uses for pointers hold keys into a table, so
//! a stale or repeated `finalize()` cannot corrupt memory.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use jni::JNIEnv;
use jni::objects::JObject;

use crate::runtime::lock;

type Native = Arc<dyn Any + Send + Sync>;

static TABLE: Mutex<BTreeMap<i64, Native>> = Mutex::new(BTreeMap::new());
static NEXT_KEY: AtomicI64 = AtomicI64::new(1);

pub(super) fn insert(value: Native) -> i64 {
    let key = NEXT_KEY.fetch_add(1, Ordering::Relaxed);
    lock(&TABLE).insert(key, value);
    key
}

pub(super) fn get<T: Any + Send + Sync>(key: i64) -> Result<Arc<T>> {
    let value = lock(&TABLE).get(&key).cloned().and_then(|value| value.downcast().ok());
    value.context("the object is not initialized, or is already finalized")
}

pub(super) fn remove(key: i64) {
    lock(&TABLE).remove(&key);
}

/// The name of a `long` field that holds a key.
pub(super) struct Field(pub(super) &'static str);

impl Field {
    pub(super) fn set(
        &self,
        env: &mut JNIEnv<'_>,
        object: &JObject<'_>,
        value: Native,
    ) -> Result<()> {
        Ok(env.set_field(object, self.0, "J", insert(value).into())?)
    }

    pub(super) fn get<T: Any + Send + Sync>(
        &self,
        env: &mut JNIEnv<'_>,
        object: &JObject<'_>,
    ) -> Result<Arc<T>> {
        get(env.get_field(object, self.0, "J")?.j()?)
    }

    pub(super) fn release(&self, env: &mut JNIEnv<'_>, object: &JObject<'_>) -> Result<()> {
        remove(env.get_field(object, self.0, "J")?.j()?);
        Ok(())
    }
}
