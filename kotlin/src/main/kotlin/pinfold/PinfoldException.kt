package pinfold

import pinfold.internal.ffi.Failure

/**
 * The base class for the errors of Pinfold operations. Each error [code] has its own subclass.
 *
 * Invalid arguments are reported as [IllegalArgumentException] instead.
 */
public sealed class PinfoldException(
    private val failure: Failure,
) : Exception(failure.message) {
    /** The ZooKeeper error code. Codes of -1000 and below are specific to Pinfold. */
    public val code: Int get() = failure.code

    /** Whether the failed operation may have taken effect. Use this to decide whether to retry. */
    public val outcome: Outcome get() = Outcome.entries.first { it.value == failure.outcome }

    /** The path of the znode that the error refers to, or `null` if there is no such znode. */
    public val path: String? get() = failure.path

    /** The index of the operation that failed in a `multi`, or `null` for other errors. */
    public val opIndex: Int? get() = failure.opIndex

    /**
     * The cause of a [TaskFailedException]: `failed`, `vanished`, `deadline`, `cancelled` or
     * `unreadable`. It is `null` for other errors.
     */
    public val taskCause: String? get() = failure.taskCause

    /** Returns an exception of the same class with another [message], and this one as its cause. */
    internal fun withMessage(message: String): Throwable =
        exceptionOf(failure.copy(message = message)).initCause(this)
}
