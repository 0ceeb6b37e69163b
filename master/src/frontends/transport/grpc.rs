//! Reassembles gRPC messages within the budget. tonic would allocate the announced size of a message at once, so it
//! receives only complete messages.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use tonic::Status;

use super::decoded_size::{DECODED_BYTES_MAX, is_bounded};
use super::{ChargedBuffer, UNAUTHENTICATED_BYTES_MAX, Upload};
use crate::sessions::budget::{Class, Evicted};

/// A message starts with a compression flag and a 32-bit length.
const HEADER_BYTES: usize = 5;

/// The body of a gRPC call.
#[derive(Debug)]
pub(crate) struct GrpcUpload {
    upload: Upload,
    /// The start of an incomplete message.
    partial: ChargedBuffer,
    /// Complete messages that tonic has not received yet.
    complete: Bytes,
    message_bytes_max: usize,
    is_admitted: bool,
    is_from_agent: bool,
    has_message: bool,
}

impl GrpcUpload {
    /// Wraps the body of a call that has passed authentication.
    pub(crate) fn admitted(upload: Upload, class: Class, message_bytes_max: usize) -> Self {
        let mut partial = upload.buffer(class);
        // Charges the call itself until its first message. The first poll reports an eviction.
        let _ = partial.replace(Vec::new());
        Self {
            upload,
            partial,
            complete: Bytes::new(),
            message_bytes_max,
            is_admitted: true,
            is_from_agent: class == Class::Agent,
            has_message: false,
        }
    }

    /// Wraps the body of a call that has failed authentication.
    pub(crate) fn unauthenticated(upload: Upload) -> Self {
        Self {
            is_admitted: false,
            ..Self::admitted(upload, Class::Anonymous, UNAUTHENTICATED_BYTES_MAX)
        }
    }

    /// Takes one complete message. tonic's buffer never shrinks, so it must not receive a whole burst at once.
    fn next_message(&mut self) -> Option<Bytes> {
        // An empty slice would keep the connection's read buffer alive.
        let mut complete = std::mem::take(&mut self.complete);
        let &[_, length @ ..] = complete.first_chunk::<HEADER_BYTES>()?;
        let end = HEADER_BYTES + u32::from_be_bytes(length) as usize;
        if end < complete.len() {
            self.complete = complete.split_off(end);
        }
        Some(complete)
    }

    /// Adds received data, and returns the messages that it completes.
    fn push(&mut self, mut data: Bytes) -> Result<Bytes, Status> {
        let evicted = |error: Evicted| Status::resource_exhausted(error.to_string());
        let (complete, rest) = if self.partial.bytes.is_empty() {
            let (length, _) = split(&data, self.message_bytes_max)?;
            (data.split_to(length), data.to_vec())
        } else {
            let (_, expected) = split(&self.partial.bytes, self.message_bytes_max)?;
            self.partial.extend(&data, expected).map_err(evicted)?;
            let (length, _) = split(&self.partial.bytes, self.message_bytes_max)?;
            if length == 0 {
                return Ok(Bytes::new());
            }
            let rest = self.partial.bytes.split_off(length);
            // An empty lease restarts the age, which is per message.
            self.partial.overhead = 0;
            (self.partial.replace(Vec::new()).map_err(evicted)?.into(), rest)
        };
        if self.is_from_agent {
            check_decoded_sizes(&complete)?;
        }
        if !complete.is_empty() && !std::mem::replace(&mut self.has_message, true) {
            self.partial.overhead = 0;
            self.upload.received(self.is_admitted);
        }
        self.partial.replace(rest).map_err(evicted)?;
        Ok(complete)
    }
}

fn check_decoded_sizes(mut messages: &[u8]) -> Result<(), Status> {
    while let Some((&[_, length @ ..], rest)) = messages.split_first_chunk::<HEADER_BYTES>()
        && let Some((message, rest)) = rest.split_at_checked(u32::from_be_bytes(length) as usize)
    {
        if !is_bounded(message) {
            return Err(Status::out_of_range(format!(
                "the decoded message would exceed {DECODED_BYTES_MAX} bytes"
            )));
        }
        messages = rest;
    }
    Ok(())
}

/// Returns the length of the complete messages at the start of `data`, and the total length of the next message as far
/// as it is known.
fn split(data: &[u8], message_bytes_max: usize) -> Result<(usize, usize), Status> {
    let mut rest = data;
    while let Some(&[_, length @ ..]) = rest.first_chunk::<HEADER_BYTES>() {
        let length = u32::from_be_bytes(length) as usize;
        if length > message_bytes_max {
            let text = format!(
                "a message of {length} bytes exceeds the limit of {message_bytes_max} bytes"
            );
            return Err(Status::out_of_range(text));
        }
        match rest.get(HEADER_BYTES + length..) {
            Some(after) => rest = after,
            None => return Ok((data.len() - rest.len(), HEADER_BYTES + length)),
        }
    }
    Ok((data.len() - rest.len(), HEADER_BYTES))
}

impl Body for GrpcUpload {
    type Data = Bytes;
    type Error = Box<dyn std::error::Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let status = loop {
            if let Poll::Ready(evicted) = self.partial.lease.eviction().poll(context) {
                break Status::resource_exhausted(evicted.to_string());
            }
            if let Some(message) = self.next_message() {
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            match ready!(self.upload.poll_next(context)) {
                Some(Ok(data)) => match self.push(data) {
                    Ok(complete) => self.complete = complete,
                    Err(status) => break status,
                },
                Some(Err(error)) => return Poll::Ready(Some(Err(error.into()))),
                None if self.partial.bytes.is_empty() => return Poll::Ready(None),
                None => break Status::internal("the stream ended in the middle of a message"),
            }
        };
        self.partial.bytes = Vec::new();
        Poll::Ready(Some(Err(status.into())))
    }
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn only_complete_messages_are_passed_on() {
        let stream = [0, 0, 0, 0, 2, 7, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 3, 7, 7, 7];
        for (received, expected) in
            [(0, (0, 5)), (4, (0, 5)), (6, (0, 7)), (7, (7, 5)), (19, (12, 8)), (20, (20, 5))]
        {
            assert_eq!(split(&stream[..received], 3).ok(), Some(expected), "{received}");
        }
        let error = split(&stream[..17], 2).expect_err("the header alone exceeds the limit");
        assert_eq!(error.code(), tonic::Code::OutOfRange);
    }
}
