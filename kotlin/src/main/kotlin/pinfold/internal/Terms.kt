// The rules for errors that an election's terms share with a partitioner's ownerships.

package pinfold.internal

import kotlinx.coroutines.TimeoutCancellationException
import pinfold.ErrorCodes
import pinfold.Held
import pinfold.PinfoldException

/** Returns `true` if a loss, an outage or a stop has caused the [failure] of this term's work. */
internal fun Held.endsTerm(failure: PinfoldException): Boolean =
    session.native.endsTerm(handle, failure.code, failure.path)

/** Returns `true` if an outage has caused the `withTimeout` that has just failed the work. */
internal fun Held.timeoutEndsTerm(): Boolean =
    session.native.endsTerm(handle, ErrorCodes.TIMEOUT, null)

/** Keeps a closing client from releasing this term, until the result is passed to [endWork]. */
internal fun Held.beginWork(): Long =
    session.native.reserve().also { session.sendAs(it, "election_begin_work", value(handle)) }

/** Reports that the [work] of this term has ended, which a closed client accepts too. */
internal fun Held.endWork(work: Long) {
    session.send("election_end_work", value(work))
}

/**
 * Logs that [timeout] has ended [what]. `launch` takes the exception for a cancellation, and would
 * end silently.
 */
internal fun warnOfTimeout(
    what: String,
    timeout: TimeoutCancellationException,
) {
    val message = "a timeout has ended $what: ${timeout.message}"
    System.getLogger("pinfold").log(System.Logger.Level.WARNING, message)
}
