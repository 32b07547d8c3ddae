//! Memory for the futures of handlers.
//!
//! A handler's future is first polled in a buffer that belongs to the thread. A future cannot be moved after its first poll. If it has to
//! wait, the actor therefore takes over the whole buffer, and the thread gets another one.
//!
//! - **FU-1.** `Parked` owns its future and the memory that holds it. Only its `Drop` implementation frees them.

use crate::error::{Error, panic_text};
use std::{
    alloc::{Layout, alloc, dealloc, handle_alloc_error},
    any::Any,
    cell::RefCell,
    future::Future,
    mem::{align_of, size_of},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    ptr::NonNull,
    task::{Context, Poll},
};

/// A string behind a thin pointer, so that steps fit into registers.
pub(crate) type ThinText = Box<(String,)>;

/// The outcome of a step of an actor's work. Nearly all are `Ok`, so the type is kept small enough for registers.
pub(crate) enum StepEnd {
    /// The step succeeded.
    Ok,
    /// The handler of a tell, or a hook, returned an error.
    Failed(ThinText),
    /// `start` and `started` have finished.
    Started,
    /// `start` or `started` failed.
    NotStarted(Box<Error>),
}

/// The result of polling a future.
pub(crate) enum PollStep {
    /// It finished.
    Done(StepEnd),
    /// It is pending, and is stored in [`Scratch::parked`].
    Parked,
    /// It panicked with this message, and was dropped.
    Panicked(ThinText),
}

type WorkFuture = dyn Future<Output = StepEnd>;

/// Most handlers' futures fit in this. The size is not a power of two, because the futures of a thousand waiting actors would then compete
/// for the same few sets of the processor's cache.
const BUFFER: Layout = match Layout::from_size_align(896, 16) {
    Ok(layout) => layout,
    Err(_) => panic!("size 896 with alignment 16 is a valid layout"),
};
/// The number of buffers that a thread keeps for reuse.
const KEPT: usize = 64;

thread_local! {
    static BUFFERS: RefCell<Vec<Buffer>> = const { RefCell::new(Vec::new()) };
}

struct Buffer(NonNull<u8>);

impl Buffer {
    fn take() -> NonNull<u8> {
        let kept = BUFFERS.try_with(|buffers| buffers.borrow_mut().pop()).ok().flatten();
        match kept {
            Some(buffer) => {
                let place = buffer.0;
                std::mem::forget(buffer);
                place
            }
            None => allocate(BUFFER),
        }
    }

    fn give(place: NonNull<u8>) {
        let mut buffer = Some(Self(place));
        let _ = BUFFERS.try_with(|buffers| {
            let mut buffers = buffers.borrow_mut();
            if buffers.len() < KEPT {
                buffers.extend(buffer.take());
            }
        });
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        // SAFETY: every `Buffer` owns memory from `allocate(BUFFER)`.
        unsafe { dealloc(self.0.as_ptr(), BUFFER) };
    }
}

fn allocate(layout: Layout) -> NonNull<u8> {
    // SAFETY: the layout has a non-zero size.
    NonNull::new(unsafe { alloc(layout) }).unwrap_or_else(|| handle_alloc_error(layout))
}

const fn is_small(layout: Layout) -> bool {
    layout.size() <= BUFFER.size() && layout.align() <= BUFFER.align()
}

/// A thread's storage for the future that it runs.
pub(crate) struct Scratch {
    place: NonNull<u8>,
    /// The future that was polled last, if it is pending.
    pub(crate) parked: Option<Parked>,
}

impl Scratch {
    pub(crate) fn new() -> Self {
        Self { place: Buffer::take(), parked: None }
    }

    /// Constructs a future in place and polls it once.
    ///
    /// # Safety
    /// Everything that the future borrows must stay valid and unused by other code until the future has finished or its [`Parked`] is
    /// dropped. The future must be safe to move to another thread, even if its type is not `Send`.
    #[inline]
    pub(crate) unsafe fn run<F: Future<Output = StepEnd>>(
        &mut self,
        make: impl FnOnce() -> F,
        cx: &mut Context<'_>,
    ) -> PollStep {
        let layout = Layout::new::<F>();
        let small = const { is_small(Layout::new::<F>()) };
        let place = if small { self.place } else { allocate(layout) }.cast::<F>();
        let mut made = false;
        let polled = catch_unwind(AssertUnwindSafe(|| {
            // SAFETY: the memory is large enough, aligned, exclusively owned and holds no value.
            unsafe { place.write(make()) };
            made = true;
            // SAFETY: the future is not moved before it is dropped in place.
            let poll = unsafe { Pin::new_unchecked(&mut *place.as_ptr()) }.poll(cx);
            if poll.is_ready() {
                made = false;
                // SAFETY: the future was written above, and is not used again.
                unsafe { place.drop_in_place() };
            }
            poll
        }));
        let step = match polled {
            Ok(Poll::Ready(end)) => PollStep::Done(end),
            Ok(Poll::Pending) => {
                if small {
                    self.place = Buffer::take();
                }
                self.parked = Some(Parked(erase(place)));
                return PollStep::Parked;
            }
            // SAFETY: if `made` is set, the future was written above, has not been dropped, and is not used again.
            Err(panic) => unsafe { panicked(panic, if made { Some(erase(place)) } else { None }) },
        };
        if !small {
            // SAFETY: the memory was allocated above with this layout, and the future in it has been dropped.
            unsafe { dealloc(place.as_ptr().cast(), layout) };
        }
        step
    }

    /// Does the same as [`Self::run`] through a vtable, so that little code is compiled for each hook. `make` must not panic.
    ///
    /// # Safety
    /// See [`Self::run`].
    pub(crate) unsafe fn run_hook<F: Future<Output = StepEnd> + Send>(
        &mut self,
        make: impl FnOnce() -> F,
        cx: &mut Context<'_>,
    ) -> PollStep {
        let place = self.place_for(Layout::new::<F>()).cast::<F>();
        // SAFETY: the memory is large enough, aligned, exclusively owned and holds no value. The caller guarantees the rest.
        unsafe {
            place.write(make());
            self.poll_first(erase(place), cx)
        }
    }

    /// Returns the memory for a new future. It is a new allocation unless the future fits into the buffer.
    #[inline]
    fn place_for(&self, layout: Layout) -> NonNull<u8> {
        if is_small(layout) { self.place } else { allocate(layout) }
    }

    /// Takes ownership of a new future and polls it once.
    ///
    /// # Safety
    /// See [`Self::run`]. The future must have been written to the memory that [`Self::place_for`] returned last.
    unsafe fn poll_first(&mut self, mut future: NonNull<WorkFuture>, cx: &mut Context<'_>) -> PollStep {
        // SAFETY: the future is initialized.
        let layout = unsafe { Layout::for_value(future.as_ref()) };
        // SAFETY: the future is not moved before it is dropped in place.
        let polled = catch_unwind(AssertUnwindSafe(|| unsafe { Pin::new_unchecked(future.as_mut()) }.poll(cx)));
        let step = match polled {
            Ok(Poll::Ready(end)) => {
                // SAFETY: the future is not used again.
                unsafe { drop_guarded(future) };
                PollStep::Done(end)
            }
            Ok(Poll::Pending) => {
                if is_small(layout) {
                    self.place = Buffer::take();
                }
                self.parked = Some(Parked(future));
                return PollStep::Parked;
            }
            // SAFETY: the future is not used again.
            Err(panic) => unsafe { panicked(panic, Some(future)) },
        };
        if !is_small(layout) {
            // SAFETY: `place_for` has allocated the memory with this layout, and the future in it has been dropped.
            unsafe { dealloc(future.as_ptr().cast(), layout) };
        }
        step
    }
}

/// Erases the type and the lifetime of a future. The caller of [`Scratch::run`] keeps the borrowed data alive.
#[inline]
fn erase<F: Future<Output = StepEnd>>(place: NonNull<F>) -> NonNull<WorkFuture> {
    let work: NonNull<dyn Future<Output = StepEnd> + '_> = place;
    // SAFETY: only the lifetime of a raw pointer changes.
    unsafe { std::mem::transmute::<NonNull<dyn Future<Output = StepEnd> + '_>, NonNull<WorkFuture>>(work) }
}

/// Drops a future in place. A panic in a destructor aborts the drop, but does not stop the runner.
///
/// # Safety
/// The future must be initialized, and must not be used again.
#[inline]
unsafe fn drop_guarded(future: NonNull<WorkFuture>) {
    // SAFETY: guaranteed by the caller.
    let _ = catch_unwind(AssertUnwindSafe(|| unsafe { future.drop_in_place() }));
}

/// Drops what is left of a future after a panic.
///
/// # Safety
/// See [`drop_guarded`].
#[cold]
unsafe fn panicked(panic: Box<dyn Any + Send>, future: Option<NonNull<WorkFuture>>) -> PollStep {
    if let Some(future) = future {
        // SAFETY: guaranteed by the caller.
        unsafe { drop_guarded(future) };
    }
    PollStep::Panicked(Box::new((panic_text(&*panic),)))
}

impl Drop for Scratch {
    fn drop(&mut self) {
        Buffer::give(self.place);
    }
}

/// A pending future.
pub(crate) struct Parked(NonNull<WorkFuture>);

// SAFETY: `Scratch::run` accepts only futures that can be moved to another thread.
unsafe impl Send for Parked {}

impl Parked {
    /// Polls the future again, and returns it if it is still pending.
    #[inline]
    pub(crate) fn poll(mut self, cx: &mut Context<'_>) -> Result<PollStep, Self> {
        // SAFETY: FU-1. The future has not moved since it was constructed.
        let future = unsafe { Pin::new_unchecked(self.0.as_mut()) };
        match catch_unwind(AssertUnwindSafe(|| future.poll(cx))) {
            Ok(Poll::Ready(end)) => Ok(PollStep::Done(end)),
            Ok(Poll::Pending) => Err(self),
            Err(panic) => Ok(PollStep::Panicked(Box::new((panic_text(&*panic),)))),
        }
    }
}

impl Drop for Parked {
    fn drop(&mut self) {
        // SAFETY: FU-1. The future is still alive when its layout is read.
        let layout = unsafe { Layout::for_value(self.0.as_ref()) };
        // SAFETY: FU-1. The future is dropped only here.
        unsafe { drop_guarded(self.0) };
        if is_small(layout) {
            Buffer::give(self.0.cast());
        } else {
            // SAFETY: large futures were allocated with their own layout.
            unsafe { dealloc(self.0.as_ptr().cast(), layout) };
        }
    }
}

const _: () = assert!(size_of::<PollStep>() == 16, "PollStep must fit in two registers");
const _: () = assert!(
    size_of::<Parked>() == 16 && align_of::<Parked>() == 8,
    "Parked must stay small, because every actor holds one"
);
