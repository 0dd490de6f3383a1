package pinfold.internal

import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CompletableJob
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Job
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.job
import kotlinx.coroutines.withContext
import pinfold.ClaimLostException
import pinfold.ErrorCodes
import pinfold.Held
import pinfold.Leadership
import pinfold.Outcome
import pinfold.RecipeEvent
import pinfold.RecipeEventKind
import pinfold.internal.ffi.Failure
import java.util.concurrent.CompletableFuture
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.TimeUnit
import kotlin.coroutines.AbstractCoroutineContextElement
import kotlin.coroutines.CoroutineContext

private const val RELEASED = "the hold has been released"

/** How long a closing client waits for a holder to be notified. */
private const val NOTICE_TIMEOUT_SECONDS = 1L

/** How long a block may outlive its resource before an error is logged. */
private const val OVERRUN_SECONDS = 5L

/** How long a leader's block may outlive its cancellation before a warning is logged. */
private const val STUCK_SECONDS = 30L

/** Records the loss or release of a held resource, and cancels the blocks that depend on it. */
internal class LossListener(
    override val stopOperation: String,
) : Running {
    /** Completes with the reason for the loss, or with `null` if the resource was released. */
    private val reason = CompletableDeferred<String?>()

    /**
     * A child job of each running block. Failing it cancels the block, and needs no thread of the
     * block's dispatcher.
     */
    private val guards = ConcurrentHashMap<CompletableJob, Held>()

    /** The job of each running block, which completes when that block has ended. */
    private val blocks = ConcurrentHashMap.newKeySet<Job>()

    /**
     * Whether this client is releasing the resource on purpose. If `true`, the end of the hold is
     * not reported as a loss.
     */
    @Volatile
    var isEnding: Boolean = false

    /** Whether the blocks were told to end while this client still owns their partition. */
    @Volatile
    private var isRevoked = false

    val hasEnded: Boolean get() = reason.isCompleted

    override fun onEvent(
        handle: Long,
        event: RecipeEvent,
    ) {
        // Work may take its time after a revocation, but not after the loss that can follow it.
        if (isRevoked && event.kind == RecipeEventKind.PARTITION_LOST) {
            guards.keys.forEach(::watchForOverrun)
        }
        if (hasEnded) return
        isRevoked = event.kind == RecipeEventKind.PARTITION_REVOKED
        val why = event.reason.ifEmpty { if (isEnding) null else "the hold has ended" }
        val notified = Notifier.end(reason) { complete(why) }
        cancelBlocks(why ?: return)
        // Only a closing client ends a hold without a loss event. It releases the hold next.
        if (event.kind == RecipeEventKind.ENDED) {
            notified.completeOnTimeout(null, NOTICE_TIMEOUT_SECONDS, TimeUnit.SECONDS).join()
        }
    }

    fun markLost(why: String) {
        if (reason.complete(why)) cancelBlocks(why)
    }

    /** Records a release, and cancels every block except those that the caller runs in. */
    suspend fun markReleased() {
        isEnding = true
        if (reason.complete(null)) cancelBlocks(RELEASED, except = enclosingGuards())
    }

    suspend fun await(): String? = reason.await()

    /** Waits for the blocks that are running. After a loss, no further block starts. */
    suspend fun joinBlocks() = blocks.forEach { it.join() }

    /** Runs [block], and cancels it with [ClaimLostException] if [resource] is lost. */
    suspend fun <R> guard(
        resource: Held,
        block: suspend CoroutineScope.() -> R,
    ): R =
        coroutineScope {
            val guard = Job(coroutineContext.job)
            guards[guard] = resource
            if (resource is Leadership) {
                guard.invokeOnCompletion { cause ->
                    if (cause is CancellationException) watchForStuck(guard, resource)
                }
            }
            val job = coroutineContext.job
            blocks.add(job)
            // Both records precede the check of `isHeld`, so no release can miss a block that runs.
            val work = if (resource is Leadership) resource.beginWork() else null
            try {
                if (!resource.isHeld) throw claimLostException(await() ?: RELEASED)
                withContext(Enclosing(enclosingGuards().plusElement(guard)), block)
            } finally {
                guards.remove(guard)
                guard.complete()
                blocks.remove(job)
                work?.let(resource::endWork)
            }
        }

    private fun cancelBlocks(
        why: String,
        except: List<Job> = emptyList(),
    ) {
        for (guard in guards.keys.filter { it !in except }) {
            Notifier.end(guard) { completeExceptionally(claimLostException(why)) }
            if (!isRevoked) watchForOverrun(guard)
        }
    }

    private fun watchForOverrun(guard: CompletableJob) {
        val later = CompletableFuture.delayedExecutor(OVERRUN_SECONDS, TimeUnit.SECONDS)
        later.execute { guards[guard]?.let(::logOverrun) }
    }

    /** A leader is stopped by a cancellation, of which the native client does not learn. */
    private fun watchForStuck(
        guard: CompletableJob,
        term: Leadership,
    ) {
        val later = CompletableFuture.delayedExecutor(STUCK_SECONDS, TimeUnit.SECONDS)
        later.execute { if (guards.containsKey(guard) && term.isHeld) logStuck(term) }
    }

    private fun logStuck(term: Leadership) {
        val message =
            "the leader's work is still running $STUCK_SECONDS s after it was told to stop; " +
                "no other candidate can lead until it returns path=\"${term.path}\""
        System.getLogger("pinfold").log(System.Logger.Level.WARNING, message)
    }

    private fun logOverrun(resource: Held) {
        val message =
            "work is still running $OVERRUN_SECONDS s after $resource was lost; " +
                "another process may hold it now"
        System.getLogger("pinfold").log(System.Logger.Level.ERROR, message)
    }
}

/** The guards of the blocks that a coroutine runs in. */
private class Enclosing(
    val guards: List<Job>,
) : AbstractCoroutineContextElement(Enclosing) {
    companion object : CoroutineContext.Key<Enclosing>
}

private suspend fun enclosingGuards() = currentCoroutineContext()[Enclosing]?.guards.orEmpty()

internal fun claimLostException(
    reason: String,
    outcome: Outcome = Outcome.NOT_APPLIED,
) = ClaimLostException(Failure(ErrorCodes.CLAIM_LOST, reason, null, outcome.value, null))
