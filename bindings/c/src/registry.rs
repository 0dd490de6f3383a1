//! Maps the opaque handles that C holds to Rust objects.
//!
//! A handle has a pointer type in C, but it is really a number that is never reused. The library
//! never dereferences a handle. It can therefore safely detect a freed handle, a handle of the
//! wrong type or a garbage value.
//!
//! A forked child process gets its own table. The child cannot use the parent's table, because
//! another thread may have held that table's lock during the fork.

use std::any::Any;
use std::ptr::without_provenance_mut;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};

use once_cell::race::OnceBox;
use pinfold_glue::Owner;
use pinfold_system::internal::ignore_poison;
use rustc_hash::FxHashMap;

use crate::failure::{FORKED, Failure, INVALID_HANDLE};

/// An object of any [`HandleType`] type.
type Object = Arc<dyn Any + Send + Sync>;

/// A type that C code refers to by handle.
pub(crate) trait HandleType: Any + Send + Sync {
    /// The opaque type that represents the handle in the C header.
    type Opaque;
    /// The name of the type in error messages.
    const NAME: &'static str;
}

/// Returns a new reference to `object` if it is a `T`.
fn downcast<T: HandleType>(object: &Object) -> Option<Arc<T>> {
    Arc::clone(object).downcast().ok()
}

/// The handle table of one process.
struct Table {
    process: Owner,
    /// The first handle that this process can allocate. Any lower handle was inherited from the
    /// parent process through a fork.
    first_handle: usize,
    objects: RwLock<FxHashMap<usize, Object>>,
    /// The table that replaces this one in a forked child process.
    next: OnceBox<Table>,
}

static NEXT_HANDLE: AtomicUsize = AtomicUsize::new(1);
/// With a `OnceLock`, a child that is forked during the initialization would wait for ever.
static ROOT_TABLE: OnceBox<Table> = OnceBox::new();

impl Table {
    fn new() -> Table {
        Table {
            process: Owner::this_process(),
            first_handle: NEXT_HANDLE.load(Ordering::Relaxed),
            objects: RwLock::default(),
            next: OnceBox::new(),
        }
    }

    /// Returns the table of the current process, creating it if necessary.
    fn current() -> &'static Table {
        let mut table = ROOT_TABLE.get_or_init(|| Box::new(Table::new()));
        while !table.process.is_here() {
            table = table.next.get_or_init(|| Box::new(Table::new()));
        }
        table
    }
}

/// The difference between two consecutive handles. With a step of 2, every handle is an odd number.
/// Aligned pointers are even, so we never mistake one for a handle.
const STEP: usize = 2;

/// Registers `object` and returns its new handle.
pub(crate) fn insert<T: HandleType>(object: Arc<T>) -> *mut T::Opaque {
    let table = Table::current();
    let number = NEXT_HANDLE.fetch_add(STEP, Ordering::Relaxed);
    let mut objects = ignore_poison(table.objects.write());
    objects.insert(number, object);
    without_provenance_mut(number)
}

/// Returns the object that `handle` refers to.
pub(crate) fn get<T: HandleType>(handle: *const T::Opaque) -> Result<Arc<T>, Failure> {
    let number = handle.addr();
    let table = Table::current();
    let objects = ignore_poison(table.objects.read());
    let found = objects.get(&number).and_then(downcast);
    found.ok_or_else(|| invalid_handle_error::<T>(table, number))
}

/// Invalidates `handle` and returns its object. Returns `None` if the handle is NULL.
pub(crate) fn remove<T: HandleType>(handle: *const T::Opaque) -> Result<Option<Arc<T>>, Failure> {
    let number = handle.addr();
    if number == 0 {
        return Ok(None);
    }
    let table = Table::current();
    let mut objects = ignore_poison(table.objects.write());
    let found = objects.get(&number).and_then(downcast);
    if found.is_none() {
        drop(objects);
        return Err(invalid_handle_error::<T>(table, number));
    }
    objects.remove(&number);
    Ok(found)
}

fn invalid_handle_error<T: HandleType>(table: &Table, number: usize) -> Failure {
    let name = T::NAME;
    match number {
        0 => Failure::new(INVALID_HANDLE, &format!("the {name} handle is NULL")),
        // All handles are odd and are allocated in increasing order. An odd number below
        // `first_handle` is therefore a handle of the parent process.
        _ if number < table.first_handle && number % STEP == 1 => {
            Failure::new(FORKED, &format!("the {name} was created before the process forked"))
        }
        _ => Failure::new(INVALID_HANDLE, &format!("the {name} handle is invalid or was freed")),
    }
}
