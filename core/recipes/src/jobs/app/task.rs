//! Tasks, and the tuples that hold their arguments.

use std::marker::PhantomData;

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::output::Output;

/// The name of a task, with the tuple `P` of its parameters and the type `R` of its result.
///
/// Share it as a constant between the programs that submit the task and those that run it.
///
/// ```
/// use pinfold_recipes::app::Task;
///
/// const RESIZE: Task<(String, u32), String> = Task::new("resize");
/// const NOTIFY: Task<(u64,), ()> = Task::new("notify");
/// ```
pub struct Task<P, R> {
    name: &'static str,
    types: PhantomData<fn(P) -> R>,
}

impl<P, R> Task<P, R> {
    /// Declares the task `name`, which must have 1 to 255 bytes.
    pub const fn new(name: &'static str) -> Task<P, R> {
        Task { name, types: PhantomData }
    }

    /// Returns the name by which workers find the task's handler.
    pub const fn name(self) -> &'static str {
        self.name
    }
}

impl<P, R> Clone for Task<P, R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<P, R> Copy for Task<P, R> {}

impl<P, R> std::fmt::Debug for Task<P, R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Task").field(&self.name).finish()
    }
}

/// The parameters of a task, which are a tuple of up to 12 types that serde can deserialize.
///
/// A job may omit trailing arguments whose type accepts `null`, such as an `Option`. This trait is
/// sealed.
pub trait Parameters: sealed::Sealed + Sized + Send + 'static {
    #[doc(hidden)]
    fn from_array(arguments: Vec<Value>) -> Result<Self, String>;
}

/// The arguments for a task with the parameters `P`. They are a tuple in which each element is a
/// value of the parameter's type, a reference to one or an [`Output`]. This trait is sealed.
pub trait Arguments<P>: sealed::Sealed + Send {
    #[doc(hidden)]
    fn into_array(self) -> Output<Value>;
}

mod sealed {
    #[allow(unreachable_pub, reason = "other crates must not be able to name the trait")]
    pub trait Sealed {}
}

/// Converts the argument at `index`, which is `None` if the job has too few.
fn parameter<T: DeserializeOwned>(index: usize, argument: Option<Value>) -> Result<T, String> {
    let is_missing = argument.is_none();
    serde_json::from_value(argument.unwrap_or_default()).map_err(|error| {
        if is_missing {
            format!("argument {} is missing", index + 1)
        } else {
            format!("argument {}: {error}", index + 1)
        }
    })
}

fn surplus(given: usize, expected: usize) -> String {
    format!("too many arguments: the job has {given}, but the handler takes {expected}")
}

macro_rules! tuple {
    ($count:literal $(, $index:tt $parameter:ident $argument:ident)*) => {
        impl<$($parameter),*> sealed::Sealed for ($($parameter,)*) {}

        impl<$($parameter: DeserializeOwned + Send + 'static),*> Parameters for ($($parameter,)*) {
            fn from_array(arguments: Vec<Value>) -> Result<Self, String> {
                let given = arguments.len();
                let mut arguments = arguments.into_iter();
                let converted = ($(parameter::<$parameter>($index, arguments.next())?,)*);
                match arguments.next() {
                    None => Ok(converted),
                    Some(_) => Err(surplus(given, $count)),
                }
            }
        }

        impl<$($parameter, $argument: Into<Output<$parameter>> + Send),*>
            Arguments<($($parameter,)*)> for ($($argument,)*)
        {
            fn into_array(self) -> Output<Value> {
                let arguments: [Output<Value>; $count] = [$(self.$index.into().cast()),*];
                Output::array(arguments, "argument")
            }
        }
    };
}

tuple!(0);
tuple!(1, 0 P0 A0);
tuple!(2, 0 P0 A0, 1 P1 A1);
tuple!(3, 0 P0 A0, 1 P1 A1, 2 P2 A2);
tuple!(4, 0 P0 A0, 1 P1 A1, 2 P2 A2, 3 P3 A3);
tuple!(5, 0 P0 A0, 1 P1 A1, 2 P2 A2, 3 P3 A3, 4 P4 A4);
tuple!(6, 0 P0 A0, 1 P1 A1, 2 P2 A2, 3 P3 A3, 4 P4 A4, 5 P5 A5);
tuple!(7, 0 P0 A0, 1 P1 A1, 2 P2 A2, 3 P3 A3, 4 P4 A4, 5 P5 A5, 6 P6 A6);
tuple!(
    8, 0 P0 A0, 1 P1 A1, 2 P2 A2, 3 P3 A3, 4 P4 A4, 5 P5 A5, 6 P6 A6,
    7 P7 A7
);
tuple!(
    9, 0 P0 A0, 1 P1 A1, 2 P2 A2, 3 P3 A3, 4 P4 A4, 5 P5 A5, 6 P6 A6,
    7 P7 A7, 8 P8 A8
);
tuple!(
    10, 0 P0 A0, 1 P1 A1, 2 P2 A2, 3 P3 A3, 4 P4 A4, 5 P5 A5, 6 P6 A6,
    7 P7 A7, 8 P8 A8, 9 P9 A9
);
tuple!(
    11, 0 P0 A0, 1 P1 A1, 2 P2 A2, 3 P3 A3, 4 P4 A4, 5 P5 A5, 6 P6 A6,
    7 P7 A7, 8 P8 A8, 9 P9 A9, 10 P10 A10
);
tuple!(
    12, 0 P0 A0, 1 P1 A1, 2 P2 A2, 3 P3 A3, 4 P4 A4, 5 P5 A5, 6 P6 A6,
    7 P7 A7, 8 P8 A8, 9 P9 A9, 10 P10 A10, 11 P11 A11
);
