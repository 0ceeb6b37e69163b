//! The route that shows the queue.

use super::Route;
use crate::views::queue::queue;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("queue", "List the waiting services and runs, in order", |it, _| Ok(queue(it)))]
}
