//! Thread-local state that stays usable while its thread exits.
//!
//! `exit` destroys the thread-locals of its thread before it runs exit handlers and static
//! destructors, which may call the library. The values here are therefore never destroyed. A second
//! thread-local releases their memory instead.

use std::cell::RefCell;
use std::mem::ManuallyDrop;
use std::thread::LocalKey;

/// Declares a static [`ThreadState`] with its initial value. `on_exit` is a function that releases
/// the memory of the value, and leaves it valid.
macro_rules! thread_state {
    ($(#[$doc:meta])* static $name:ident: $kind:ty = $initial:expr; on_exit = $release:expr;) => {
        $(#[$doc])*
        static $name: $crate::thread_state::ThreadState<$kind> = {
            use std::cell::RefCell;
            use std::mem::ManuallyDrop;
            use $crate::thread_state::{OnExit, ThreadState};
            fn release() {
                VALUE.with(|value| _ = $release(&mut *value.borrow_mut()));
            }
            thread_local! {
                static VALUE: ManuallyDrop<RefCell<$kind>> =
                    const { ManuallyDrop::new(RefCell::new($initial)) };
                static ON_EXIT: OnExit = const { OnExit(release) };
            }
            ThreadState { value: &VALUE, on_exit: &ON_EXIT }
        };
    };
}
pub(crate) use thread_state;

/// A value for each thread. Use [`thread_state!`] to declare one.
pub(crate) struct ThreadState<T: 'static> {
    pub(crate) value: &'static LocalKey<ManuallyDrop<RefCell<T>>>,
    pub(crate) on_exit: &'static LocalKey<OnExit>,
}

/// Calls a function when it is dropped.
pub(crate) struct OnExit(pub(crate) fn());

impl Drop for OnExit {
    fn drop(&mut self) {
        self.0();
    }
}

impl<T> ThreadState<T> {
    pub(crate) fn with_borrow<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        self.value.with(|value| read(&value.borrow()))
    }

    pub(crate) fn with_borrow_mut<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        // The first access registers the destructor. A value that is stored after it runs leaks.
        let _ = self.on_exit.try_with(|_| ());
        self.value.with(|value| change(&mut value.borrow_mut()))
    }

    /// Returns `true` if this thread has changed the value, and has since begun to exit.
    pub(crate) fn is_thread_exiting(&self) -> bool {
        self.on_exit.try_with(|_| ()).is_err()
    }
}
