//! Converts values between Java and Rust.
//!
//! Protobufs cross as bytes. The v0 messages that the drivers use have the same encoding as their v1 counterparts, and no
//! protobuf runtime class is named, so shaded jars work too.

use std::time::Duration;

use anyhow::Result;
use jni::JNIEnv;
use jni::objects::{JByteArray, JObject, JObjectArray, JValueOwned};
use prost::Message;

use super::library::find_class;

/// The capacity of a local reference frame.
pub(super) const FRAME: i32 = 32;

pub(super) fn message<M: Message + Default>(
    env: &mut JNIEnv<'_>,
    object: &JObject<'_>,
) -> Result<M> {
    let array: JByteArray<'_> = env.call_method(object, "toByteArray", "()[B", &[])?.l()?.into();
    Ok(M::decode(&*env.convert_byte_array(array)?)?)
}

pub(super) fn string(env: &mut JNIEnv<'_>, object: &JObject<'_>) -> Result<String> {
    Ok(env.get_string(object.into())?.into())
}

pub(super) fn collection<T>(
    env: &mut JNIEnv<'_>,
    object: &JObject<'_>,
    convert: fn(&mut JNIEnv<'_>, &JObject<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    let array: JObjectArray<'_> =
        env.call_method(object, "toArray", "()[Ljava/lang/Object;", &[])?.l()?.into();
    let length = env.get_array_length(&array)?;
    let element = |index| {
        env.with_local_frame(FRAME, |env| {
            let element = env.get_object_array_element(&array, index)?;
            convert(env, &element)
        })
    };
    (0..length).map(element).collect()
}

/// Converts an amount of a `TimeUnit`. A negative amount is zero.
pub(super) fn duration(env: &mut JNIEnv<'_>, amount: i64, unit: &JObject<'_>) -> Result<Duration> {
    let nanos = env.call_method(unit, "toNanos", "(J)J", &[amount.into()])?.j()?;
    Ok(Duration::from_nanos(nanos.try_into().unwrap_or(0)))
}

/// Reads a field that older jars lack.
pub(super) fn optional_field<'a>(
    env: &mut JNIEnv<'a>,
    object: &JObject<'_>,
    name: &str,
    signature: &str,
) -> Result<Option<JValueOwned<'a>>> {
    let value = env.get_field(object, name, signature).ok();
    env.exception_clear()?;
    Ok(value.filter(|value| !matches!(value, JValueOwned::Object(object) if object.is_null())))
}

/// Reads a protobuf field, unless it is absent or null. `class` is relative to `org/apache/mesos`.
pub(super) fn message_field<M: Message + Default>(
    env: &mut JNIEnv<'_>,
    object: &JObject<'_>,
    name: &str,
    class: &str,
) -> Result<Option<M>> {
    let value = optional_field(env, object, name, &format!("Lorg/apache/mesos/{class};"))?;
    value.map(|value| message(env, &value.l()?)).transpose()
}

pub(super) fn string_field(
    env: &mut JNIEnv<'_>,
    object: &JObject<'_>,
    name: &str,
) -> Result<String> {
    let value = env.get_field(object, name, "Ljava/lang/String;")?.l()?;
    string(env, &value)
}

/// A value to pass to Java.
pub(super) enum Argument {
    Message { class: String, encoded: Vec<u8> },
    List(Vec<Argument>),
    Bytes(Vec<u8>),
    Text(String),
    Int(i32),
}

impl Argument {
    /// Wraps a message as the class `org.apache.mesos.Protos.<name>`.
    pub(super) fn v0(name: &str, message: &impl Message) -> Self {
        let class = format!("org/apache/mesos/Protos${name}");
        Self::Message { class, encoded: message.encode_to_vec() }
    }

    pub(super) fn signature(&self) -> String {
        match self {
            Self::Message { class, .. } => format!("L{class};"),
            Self::List(_) => "Ljava/util/List;".into(),
            Self::Bytes(_) => "[B".into(),
            Self::Text(_) => "Ljava/lang/String;".into(),
            Self::Int(_) => "I".into(),
        }
    }

    pub(super) fn to_java<'a>(&self, env: &mut JNIEnv<'a>) -> Result<JValueOwned<'a>> {
        Ok(match self {
            Self::Message { class, encoded } => {
                let signature = format!("([B)L{class};");
                let (class, bytes) = (find_class(env, class)?, env.byte_array_from_slice(encoded)?);
                env.call_static_method(class, "parseFrom", signature, &[(&bytes).into()])?
            }
            Self::List(items) => {
                let list = env.new_object("java/util/ArrayList", "()V", &[])?;
                for item in items {
                    env.with_local_frame(FRAME, |env| {
                        let item = item.to_java(env)?;
                        env.call_method(&list, "add", "(Ljava/lang/Object;)Z", &[item.borrow()])?;
                        anyhow::Ok(())
                    })?;
                }
                list.into()
            }
            Self::Bytes(bytes) => env.byte_array_from_slice(bytes)?.into(),
            Self::Text(text) => env.new_string(text)?.into(),
            Self::Int(value) => (*value).into(),
        })
    }
}
