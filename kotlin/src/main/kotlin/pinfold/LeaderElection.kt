package pinfold

import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.TimeoutCancellationException
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlinx.coroutines.withContext
import pinfold.internal.LossListener
import pinfold.internal.Running
import pinfold.internal.Session
import pinfold.internal.electionCampaign
import pinfold.internal.electionCandidates
import pinfold.internal.electionLeader
import pinfold.internal.electionNextTerm
import pinfold.internal.electionObserve
import pinfold.internal.electionTerms
import pinfold.internal.endsTerm
import pinfold.internal.eventFlow
import pinfold.internal.stop
import pinfold.internal.timeoutEndsTerm
import pinfold.internal.value
import pinfold.internal.warnOfTimeout
import kotlin.time.Duration

/**
 * Elects one leader among the clients that campaign at the same path.
 *
 *     LeaderElection(client, "/leader").lead { term ->
 *         while (isActive && term.isHeld) doOneStep()
 *     }
 *
 * @param path The path of the election's znode. It is created if it does not exist.
 * @param layout The naming scheme for the candidates' znodes. Use another library's layout to share
 *   the election with clients of that library.
 * @param priority The priority of this candidate, from 0 to 999. `null` counts as 0. When
 *   leadership becomes vacant, the waiting candidate with the highest priority is elected.
 */
public class LeaderElection(
    client: Client,
    private val path: String,
    private val layout: ElectionLayout = ElectionLayout.PINFOLD,
    private val priority: Int? = null,
) {
    private val session = client.session

    @Volatile
    private var latest: Leadership? = null

    /** Whether a term that was won through this object is held. Reading it contacts no server. */
    public val isLeader: Boolean get() = latest?.isHeld == true

    /**
     * Joins the election and suspends until this client becomes the leader. Cancelling the calling
     * coroutine withdraws the candidacy.
     *
     * @param data Data that other clients can read about this candidate.
     */
    public suspend fun campaign(data: ByteArray = ByteArray(0)): Leadership {
        val loss = LossListener(RESIGN)
        return Leadership(
            session,
            session.electionCampaign(loss, path, data, layout, priority ?: -1),
            loss,
        ).also { term -> latest = term }
    }

    /** Like [campaign], but returns `null` if [wait], which must be positive, elapses first. */
    public suspend fun tryCampaign(
        wait: Duration,
        data: ByteArray = ByteArray(0),
    ): Leadership? = acquireWithin(wait) { campaign(data) }

    /**
     * Suspends until this client becomes the leader, runs [block] and then resigns. The block is
     * cancelled if leadership is lost.
     *
     * @throws ClaimLostException if leadership is lost before the block completes.
     */
    public suspend fun <R> lead(
        data: ByteArray = ByteArray(0),
        block: suspend CoroutineScope.(Leadership) -> R,
    ): R {
        val leadership = campaign(data)
        return leadership.runAndRelease { block(leadership) }
    }

    /**
     * Returns a cold flow that joins the election repeatedly. The flow emits a [Leadership] each
     * time this client is elected.
     *
     * When the collector has finished processing a term, the flow resigns and rejoins the election
     * as a new candidate. The flow survives session expiry and completes when the client is closed.
     *
     * Work inside [Held.whileHeldOrNull], which also ends the term and returns `null` if the block
     * throws because the connection was lost, or because a `withTimeout` elapses during an outage.
     * Any other timeout or exception ends the flow, and is logged. Set
     * [renewSession][ClientOptions.renewSession] if the block calls the client directly.
     *
     *     election.terms().collect { term ->
     *         term.whileHeldOrNull { while (isActive && term.isHeld) doOneStep() }
     *     }
     *
     * Collect the flow directly. With `flowOn`, `buffer` or `collectLatest`, it does not wait for
     * the collector. It cancels the term's blocks at once, and resigns when they have ended.
     */
    public fun terms(data: ByteArray = ByteArray(0)): Flow<Leadership> =
        flow {
            val terms = session.electionTerms(Terms, path, data, layout, priority ?: -1)
            try {
                while (true) {
                    val loss = LossListener(RESIGN)
                    try {
                        val term = nextTerm(terms, loss) ?: break
                        loggingFailure { emit(term) }
                    } finally {
                        // Stop any work on this term before the native client resigns it.
                        loss.markLost("the collector of terms() has left this term")
                        withContext(NonCancellable) { loss.joinBlocks() }
                    }
                }
            } catch (timeout: TimeoutCancellationException) {
                warnOfTimeout("terms(), so this candidate leaves the election at $path", timeout)
                throw timeout
            } finally {
                withContext(NonCancellable) { session.stop(Terms.stopOperation, terms) }
            }
        }

    /** Runs the collector's [work] in one term, and logs an exception that ends the flow. */
    private inline fun loggingFailure(work: () -> Unit) {
        try {
            work()
        } catch (failure: Throwable) {
            if (failure !is CancellationException) {
                session.send("election_log_failure", value(path), value(failure.toString()))
            }
            throw failure
        }
    }

    private suspend fun nextTerm(
        terms: Long,
        loss: LossListener,
    ): Leadership? =
        try {
            Leadership(session, session.electionNextTerm(loss, terms), loss, isRepeated = true)
                .also { term -> latest = term }
        } catch (_: ClosedException) {
            null
        }

    /** Returns the current leader, or `null` if there is no leader. */
    public suspend fun leader(): Leader? = session.electionLeader(path, layout)

    /** Returns the leader, followed by the waiting candidates in order. */
    public suspend fun candidates(): List<Participant> = session.electionCandidates(path, layout)

    /**
     * Returns a cold flow that emits the current leader and each later leader. While there is no
     * leader, the flow emits a value whose token is 0. A slow collector skips to the latest leader.
     * The flow survives session expiry, and throws if it cannot read the election.
     */
    public fun observe(): Flow<Leader> =
        session.eventFlow(
            "election_ignore",
            { electionObserve(it, path, layout) },
            keepsLatest = true,
        ) { event -> Leader(event.payload, event.token) }

    private object Terms : Running {
        override val stopOperation = "election_end_terms"

        override fun onEvent(
            handle: Long,
            event: RecipeEvent,
        ) {}
    }

    private companion object {
        const val RESIGN = "election_resign"
    }
}

/** This client's leadership of a [LeaderElection]. */
public class Leadership internal constructor(
    session: Session,
    fields: HoldFields,
    loss: LossListener,
    /** Whether this is a term of [LeaderElection.terms], which campaigns again after it. */
    private val isRepeated: Boolean = false,
) : Hold(session, fields, loss) {
    override fun isEndedBy(failure: PinfoldException): Boolean =
        if (isRepeated && !loss.isEnding) {
            endsTerm(failure)
        } else {
            super.isEndedBy(failure)
        }

    override fun isEndedByTimeout(): Boolean = isRepeated && !loss.isEnding && timeoutEndsTerm()

    /**
     * Resigns leadership. Once this function returns, the next candidate can become the leader. See
     * [release] for the effect on a running block.
     */
    public suspend fun resign(): Unit = release()
}
