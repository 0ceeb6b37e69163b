//! `GROW_VOLUME` and `SHRINK_VOLUME`. Later operations of the same call cannot use the result.

use super::Plan;
use super::error::ConversionError;
use crate::model::operation::Conversion;
use crate::types::resources::{DiskKind, Resource, Scalar, Value};

/// Plans growing a volume.
pub(super) fn plan_grow(volume: &Resource, addition: &Resource) -> Result<Plan, ConversionError> {
    let size = size_of(volume)?;
    let space = |size: i64| with_size(&volume.without_volume(), size);
    let more = match addition.value {
        Value::Scalar(Scalar(more)) if more > 0 && space(more) == *addition => more,
        Value::Scalar(_) | Value::Ranges(_) | Value::Set(_) => {
            return Err(ConversionError::OtherSpace(addition.clone()));
        }
    };
    Ok(Plan {
        kind: Conversion::Grow,
        consumed: [volume.clone(), addition.clone()].into_iter().collect(),
        converted: [with_size(volume, size.saturating_add(more))].into_iter().collect(),
    })
}

/// Plans shrinking a volume.
pub(super) fn plan_shrink(volume: &Resource, by: Scalar) -> Result<Plan, ConversionError> {
    let size = size_of(volume)?;
    if by.0 <= 0 || by.0 >= size {
        return Err(ConversionError::OtherSize { volume: volume.clone(), by });
    }
    let source = volume.disk.as_ref().and_then(|disk| disk.source.as_ref());
    if source.is_some_and(|source| source.kind == DiskKind::Mount) {
        return Err(ConversionError::Fixed(volume.clone(), "it is a whole disk (MOUNT)"));
    }
    let left = with_size(volume, size - by.0);
    let freed = with_size(&volume.without_volume(), by.0);
    Ok(Plan {
        kind: Conversion::Shrink,
        consumed: [volume.clone()].into_iter().collect(),
        converted: [left, freed].into_iter().collect(),
    })
}

/// Returns the size of a resizable volume, in thousandths of a MB.
fn size_of(volume: &Resource) -> Result<i64, ConversionError> {
    let (Some(_), Value::Scalar(Scalar(size))) = (volume.volume_id(), &volume.value) else {
        return Err(ConversionError::NotVolume(volume.clone()));
    };
    let reason = [
        (volume.shared, "it is shared"),
        (volume.provider.is_some(), "it comes from a resource provider"),
    ];
    if let Some((_, reason)) = reason.into_iter().find(|(applies, _)| *applies) {
        return Err(ConversionError::Fixed(volume.clone(), reason));
    }
    Ok(*size)
}

fn with_size(resource: &Resource, size: i64) -> Resource {
    Resource { value: Value::Scalar(Scalar(size)), ..resource.clone() }
}

#[cfg(test)]
mod tests {
    use super::super::Request;
    use super::*;
    use crate::commands::operation::testing::{ROLE, check};
    use crate::offer::Operation;
    use crate::testing::{plus, reserved, resources, shared, volume};
    use crate::types::resources::Resources;

    fn one(some: &Resources) -> Resource {
        some.iter().next().expect("one").clone()
    }

    /// Returns operations that reserve 100 MB, create a 64 MB volume and resize it.
    fn with_volume(resize: Request) -> Vec<Operation> {
        vec![
            Operation::reserve(Ok(reserved(&resources("disk:100"), ROLE))),
            Operation::create(Ok(volume("v", ROLE, 64))),
            Operation::Convert(resize, None),
        ]
    }

    fn check_size(resize: Request, megabytes: u32) {
        let space = reserved(&resources(&format!("disk:{}", 100 - megabytes)), ROLE);
        let added = plus(&volume("v", ROLE, megabytes), &space);
        check(with_volume(resize), &resources("disk:100"), &added);
    }

    #[test]
    fn volumes_grow_only_by_matching_disk() {
        let grow =
            |volume: &Resources, space: &Resources| Request::Grow(Ok((one(volume), one(space))));
        let whole = volume("v", ROLE, 64);
        let space = |text: &str| reserved(&resources(text), ROLE);
        check_size(grow(&whole, &space("disk:16")), 80);
        check_size(grow(&whole, &space("disk:37")), 64); // More than is available.
        check_size(grow(&whole, &resources("disk:16")), 64);
        check_size(grow(&whole, &space("mem:16")), 64);
        check_size(grow(&shared(&whole), &space("disk:16")), 64);
        check_size(grow(&space("disk:16"), &space("disk:16")), 64);
        check_size(Request::Grow(Err("not readable".into())), 64);
    }

    #[test]
    fn volumes_shrink_by_less_than_their_size() {
        let whole = one(&volume("v", ROLE, 64));
        let shrink = |by: i64| Request::Shrink(Ok((whole.clone(), Scalar(by * 1000))));
        check_size(shrink(14), 50);
        for by in [0, -1, 64, 65] {
            check_size(shrink(by), 64);
        }
    }

    #[test]
    fn a_resized_volume_cannot_be_used_in_the_same_call() {
        let whole = one(&volume("v", ROLE, 64));
        let mut operations = with_volume(Request::Shrink(Ok((whole, Scalar(14_000)))));
        operations.push(Operation::destroy(Ok(volume("v", ROLE, 50))));
        let added = plus(&volume("v", ROLE, 50), &reserved(&resources("disk:50"), ROLE));
        check(operations, &resources("disk:100"), &added);
    }
}
