//! Catches exceptions that escape from the application's callbacks.
//!
//! C has no exceptions, and Rust cannot catch foreign ones. This module therefore calls each
//! callback through a small assembly function whose personality routine catches every exception.
//!
//! The assembly only exists for Linux on x86-64 and aarch64. Elsewhere, an exception that escapes
//! from a callback terminates the process, like any other uncaught exception.

use std::ffi::c_void;
use std::ptr;

use crate::failure::{Failure, INVALID_CALLBACK};
use crate::thread_state::thread_state;

/// A callback argument. Every argument is a pointer or an integer, so it fits in one register.
pub(crate) type Word = *const c_void;

thread_state! {
    /// The failure state of the callbacks that are running on this thread. Each callback has one
    /// entry, and the innermost callback comes last. When a callback is marked as failed, we store
    /// the reason in its entry.
    static RUNNING_CALLBACKS: Vec<Option<String>> = Vec::new();
    on_exit = Vec::shrink_to_fit;
}

/// Marks the innermost running callback as failed. Returns `false` if no callback is running on
/// this thread.
pub(crate) fn fail(reason: String) -> bool {
    RUNNING_CALLBACKS.with_borrow_mut(|callbacks| {
        let failed = callbacks.last_mut().map(|callback| *callback = Some(reason));
        failed.is_some()
    })
}

/// Converts an integer into a callback argument.
pub(crate) fn word(number: i32) -> Word {
    ptr::without_provenance(number as usize)
}

/// Invokes `callback`. Returns an error if the callback throws an exception or is marked as failed.
///
/// `arguments` must match the callback's signature. Pass null pointers for the unused arguments.
pub(crate) fn call(callback: Word, arguments: [Word; 4]) -> Result<(), Failure> {
    RUNNING_CALLBACKS.with_borrow_mut(|callbacks| callbacks.push(None));
    let has_thrown = guarded::call(callback, arguments);
    match RUNNING_CALLBACKS.with_borrow_mut(Vec::pop).flatten() {
        Some(reason) => Err(reason),
        None if has_thrown => Err("uncaught exception".to_owned()),
        None => Ok(()),
    }
    .map_err(|reason| {
        let text = format!("a callback failed: {reason}; callbacks must catch their exceptions");
        Failure::new(INVALID_CALLBACK, &text)
    })
}

/// Runs `body`, which calls the application through a `C-unwind` function pointer, like [`call`].
pub(crate) fn call_closure(mut body: &mut dyn FnMut()) -> Result<(), Failure> {
    extern "C-unwind" fn run(body: &mut &mut dyn FnMut()) {
        body();
    }
    call(run as Word, [(&raw mut body).cast_const().cast(), ptr::null(), ptr::null(), ptr::null()])
}

#[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64")))]
mod guarded {
    use std::arch::global_asm;
    use std::ffi::{c_int, c_void};

    use super::Word;

    // `pinfold_guarded` calls its first argument with the remaining four arguments and returns 0.
    // If the callback throws, unwinding resumes at `pinfold_caught`, which disposes of the
    // exception and returns 1.
    //
    // Note that `__cxa_begin_catch` is missing if the program has no C++ runtime. In that case the
    // exception must come from another language, and we delete it directly.
    #[cfg(target_arch = "x86_64")]
    global_asm!(
        ".weak __cxa_begin_catch",
        ".weak __cxa_end_catch",
        ".hidden pinfold_guarded",
        ".globl pinfold_guarded",
        ".type pinfold_guarded, @function",
        "pinfold_guarded:",
        ".cfi_startproc",
        ".cfi_personality 0x1b, {personality}",
        "push rbp",
        ".cfi_def_cfa_offset 16",
        ".cfi_offset rbp, -16",
        "mov rbp, rsp",
        ".cfi_def_cfa_register rbp",
        "mov rax, rdi",
        "mov rdi, rsi",
        "mov rsi, rdx",
        "mov rdx, rcx",
        "mov rcx, r8",
        "call rax",
        "xor eax, eax",
        "pop rbp",
        ".cfi_remember_state",
        ".cfi_def_cfa rsp, 8",
        "ret",
        ".cfi_restore_state",
        ".hidden pinfold_caught",
        ".globl pinfold_caught",
        "pinfold_caught:",
        "mov rdi, rax",
        "mov rax, qword ptr [rip + __cxa_begin_catch@GOTPCREL]",
        "test rax, rax",
        "jz 2f",
        "call rax",
        "call qword ptr [rip + __cxa_end_catch@GOTPCREL]",
        "jmp 3f",
        "2:",
        "call {delete}",
        "3:",
        "mov eax, 1",
        "pop rbp",
        ".cfi_def_cfa rsp, 8",
        "ret",
        ".cfi_endproc",
        ".size pinfold_guarded, . - pinfold_guarded",
        personality = sym personality,
        delete = sym delete,
    );

    #[cfg(target_arch = "aarch64")]
    global_asm!(
        ".weak __cxa_begin_catch",
        ".weak __cxa_end_catch",
        ".p2align 2",
        ".hidden pinfold_guarded",
        ".globl pinfold_guarded",
        ".type pinfold_guarded, %function",
        "pinfold_guarded:",
        ".cfi_startproc",
        ".cfi_personality 0x1b, {personality}",
        "stp x29, x30, [sp, #-16]!",
        ".cfi_def_cfa_offset 16",
        ".cfi_offset x29, -16",
        ".cfi_offset x30, -8",
        "mov x29, sp",
        "mov x9, x0",
        "mov x0, x1",
        "mov x1, x2",
        "mov x2, x3",
        "mov x3, x4",
        "blr x9",
        "mov w0, #0",
        "b 4f",
        ".hidden pinfold_caught",
        ".globl pinfold_caught",
        "pinfold_caught:",
        // `bti j`, in a form that every processor accepts. The unwinder jumps here indirectly.
        "hint #36",
        "adrp x9, :got:__cxa_begin_catch",
        "ldr x9, [x9, :got_lo12:__cxa_begin_catch]",
        "cbz x9, 2f",
        "blr x9",
        "adrp x9, :got:__cxa_end_catch",
        "ldr x9, [x9, :got_lo12:__cxa_end_catch]",
        "blr x9",
        "b 3f",
        "2:",
        "bl {delete}",
        "3:",
        "mov w0, #1",
        "4:",
        "ldp x29, x30, [sp], #16",
        ".cfi_def_cfa_offset 0",
        ".cfi_restore x29",
        ".cfi_restore x30",
        "ret",
        ".cfi_endproc",
        ".size pinfold_guarded, . - pinfold_guarded",
        personality = sym personality,
        delete = sym delete,
    );

    // Safety: the assembly above defines the first two symbols. The other declarations match the
    // ABI of the system unwinder, which the standard library already links against.
    unsafe extern "C" {
        fn pinfold_guarded(callback: Word, _: Word, _: Word, _: Word, _: Word) -> c_int;
        static pinfold_caught: u8;
        fn _Unwind_SetGR(context: *mut c_void, register: c_int, value: usize);
        fn _Unwind_SetIP(context: *mut c_void, address: usize);
        fn _Unwind_DeleteException(exception: *mut c_void);
    }

    /// Invokes `callback` and returns `true` if it threw an exception. The exception is discarded.
    pub(super) fn call(callback: Word, [a, b, c, d]: [Word; 4]) -> bool {
        // Safety: `callback` is a C function pointer, and the arguments match its signature.
        unsafe { pinfold_guarded(callback, a, b, c, d) != 0 }
    }

    extern "C" fn delete(exception: *mut c_void) {
        // Safety: the exception has been caught and is never accessed again.
        unsafe { _Unwind_DeleteException(exception) }
    }

    /// The personality routine of `pinfold_guarded`.
    ///
    /// The unwinder calls this function first to ask whether the frame catches an exception, and
    /// then to find out where execution resumes. The constants come from the Itanium C++ ABI.
    extern "C" fn personality(
        _version: c_int,
        actions: c_int,
        _class: u64,
        exception: *mut c_void,
        context: *mut c_void,
    ) -> c_int {
        const SEARCH: c_int = 1;
        const HANDLER: c_int = 4;
        const HANDLER_FOUND: c_int = 6;
        const INSTALL_CONTEXT: c_int = 7;
        const CONTINUE_UNWIND: c_int = 8;
        if actions & SEARCH != 0 {
            return HANDLER_FOUND;
        }
        if actions & HANDLER == 0 {
            // Thread cancellation uses forced unwinding, which must not be caught.
            return CONTINUE_UNWIND;
        }
        // Safety: `context` was provided by the unwinder. Register 0 is `rax` or `x0`.
        unsafe {
            _Unwind_SetGR(context, 0, exception.addr());
            _Unwind_SetIP(context, (&raw const pinfold_caught).addr());
        }
        INSTALL_CONTEXT
    }
}

#[cfg(not(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))))]
mod guarded {
    use super::Word;

    pub(super) fn call(callback: Word, [a, b, c, d]: [Word; 4]) -> bool {
        // Safety: `callback` is a C function pointer, and the arguments match its signature. The
        // callback ignores the extra arguments.
        let callback: extern "C-unwind" fn(Word, Word, Word, Word) =
            unsafe { std::mem::transmute(callback) };
        callback(a, b, c, d);
        false
    }
}
