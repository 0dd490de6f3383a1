package pinfold.internal.ffi

/**
 * The status structure that a thread passes to its native calls.
 *
 * Each new JNA structure allocates native memory and registers it with a cleaner, which takes far
 * longer than most calls. A call that succeeds leaves its status unchanged, so a thread keeps one
 * until a call fails.
 */
internal object CallStatus {
    private val statuses =
        ThreadLocal.withInitial {
            UniffiRustCallStatus().apply {
                write()
                setAutoSynch(false)
            }
        }

    fun current(): UniffiRustCallStatus = statuses.get()

    /** Returns `true` if the last call has failed. The caller then owns [status] and its error. */
    fun hasFailed(status: UniffiRustCallStatus): Boolean {
        if (status.pointer.getByte(0) == UNIFFI_CALL_SUCCESS) return false
        statuses.remove()
        status.read()
        return true
    }
}
