package pinfold

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.launch
import kotlinx.coroutines.withContext
import pinfold.internal.Running
import pinfold.internal.Session
import pinfold.internal.ffi.Failure
import pinfold.internal.holdWrite
import pinfold.internal.stop

/** Records the loss or release of a [Held] resource. */
internal class LossListener(
    override val stopOperation: String,
) : Running {
    /** Completes with the reason for the loss, or with `null` if the resource was released. */
    private val reason = CompletableDeferred<String?>()

    /**
     * Whether this client is releasing the resource on purpose. If `true`, the end of the hold is
     * not reported as a loss.
     */
    @Volatile
    var isEnding: Boolean = false

    val hasEnded: Boolean get() = reason.isCompleted

    override fun onEvent(
        handle: Long,
        event: RecipeEvent,
    ) {
        reason.complete(event.reason.ifEmpty { if (isEnding) null else "the hold has ended" })
    }

    fun markLost(why: String) {
        reason.complete(why)
    }

    fun markReleased() {
        reason.complete(null)
    }

    suspend fun await(): String? = reason.await()
}

/**
 * A resource that this client holds until it is released or lost.
 *
 * If the resource is lost, the client notifies the application before the server can grant the
 * resource to another client.
 */
public open class Held internal constructor(
    internal val session: Session,
    internal val handle: Long,
    private val loss: LossListener,
) {
    /** Whether this client still holds the resource. The check uses the local clock. */
    public val isHeld: Boolean get() = !loss.hasEnded && session.native.holds(handle)

    /**
     * Suspends until the resource is lost, and returns the reason. Returns `null` if the resource
     * was released instead.
     */
    public suspend fun awaitLoss(): String? = loss.await()

    /**
     * Runs [block] and returns its result. If the resource is lost in the meantime, the block and
     * all of its child coroutines are cancelled.
     *
     * @throws ClaimLostException if the resource is lost before the block completes. If it has
     *   already been lost or released, the block does not run.
     */
    public suspend fun <R> whileHeld(block: suspend CoroutineScope.() -> R): R =
        coroutineScope {
            if (loss.hasEnded) {
                throw ClaimLostException(lossFailure(loss.await() ?: "the hold has been released"))
            }
            val guard =
                launch(start = CoroutineStart.UNDISPATCHED) {
                    loss.await()?.let { throw ClaimLostException(lossFailure(it)) }
                }
            try {
                coroutineScope(block)
            } finally {
                guard.cancel()
            }
        }

    /** Runs [block] like [whileHeld], but returns `null` if the resource is lost. */
    public suspend fun <R> whileHeldOrNull(block: suspend CoroutineScope.() -> R): R? =
        try {
            whileHeld(block)
        } catch (lost: ClaimLostException) {
            if (isHeld) throw lost else null
        }

    /**
     * Releases the resource. Once this function returns, another client can acquire it. Does
     * nothing if the resource has already been lost or released.
     */
    public suspend fun release() {
        if (loss.hasEnded) return
        loss.markReleased()
        session.stop(loss.stopOperation, handle)
    }

    /**
     * Runs an [operation] that releases the resource as a side effect, such as completing a task.
     * If [operation] succeeds, the resource is reported as released rather than lost.
     */
    internal suspend fun endWith(operation: suspend () -> Unit) {
        loss.isEnding = true
        try {
            operation()
        } catch (failure: Exception) {
            loss.isEnding = false
            throw failure
        }
    }

    /** Runs [block] like [whileHeld], then releases the resource even if the block throws. */
    internal suspend fun <R> runAndRelease(block: suspend CoroutineScope.() -> R): R =
        try {
            whileHeld(block)
        } finally {
            withContext(NonCancellable) { release() }
        }

    private fun lossFailure(reason: String) =
        Failure(CLAIM_LOST, reason, null, Outcome.NOT_APPLIED.value, null)

    private companion object {
        const val CLAIM_LOST = -1005
    }
}

/** A lock, lease, leadership, group membership or queue item that this client holds. */
public open class Hold internal constructor(
    session: Session,
    fields: HoldFields,
    loss: LossListener,
    private val checkPath: String = fields.path,
) : Held(session, fields.recipe, loss) {
    /**
     * The fencing token, which increases with each new holder. Send the token with every write to
     * an external system, so that the system can reject writes from earlier holders.
     */
    public val token: Long = fields.token

    /** The path of the holder's znode. */
    public val path: String = fields.path

    /**
     * Returns a check operation to include in a `multi`. The check fails the `multi` if this hold
     * has been lost. The server performs the check, so it detects a loss that this process has not
     * noticed yet.
     */
    public fun check(): MultiOp = MultiOp.Check(checkPath)

    /**
     * Applies [ops] atomically, but only if this client is still the holder.
     *
     * @throws ClaimLostException if the hold has been lost.
     */
    public suspend fun write(ops: List<MultiOp>): List<MultiResult> = session.holdWrite(handle, ops)

    override fun toString(): String = "${this::class.simpleName}($path, token $token)"
}
