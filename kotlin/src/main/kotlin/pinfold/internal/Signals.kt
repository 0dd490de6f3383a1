package pinfold.internal

import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.channels.Channel
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import kotlinx.coroutines.withContext
import sun.misc.Signal
import sun.misc.SignalHandler
import kotlin.time.ComparableTimeMark
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.TimeSource

/**
 * The time after a counted signal in which another one is a copy, as `SIGNAL_COPY_WINDOW` is in the
 * core. A parent process may forward a signal that the whole process group has received.
 */
private val COPY_WINDOW = 500.milliseconds

/**
 * Suspends until [join] returns, and calls [stop] for each SIGTERM or SIGINT that arrives in the
 * meantime and is not a copy. The argument of [stop] is `false` for the first signal. If the caller
 * is cancelled, this function also calls [stop].
 *
 * A shutdown hook would not do, because the JVM halts without running the caller's remaining code.
 */
internal suspend fun runUntilSignal(
    join: suspend () -> Unit,
    stop: suspend (isRepeated: Boolean) -> Unit,
) {
    val signals = Channel<ComparableTimeMark>(Channel.UNLIMITED)
    var windowEnd: ComparableTimeMark? = null
    ShutdownSignals.add(signals)
    try {
        coroutineScope {
            val listener =
                launch {
                    for (arrival in signals) {
                        if (windowEnd?.let { arrival < it } == true) continue
                        val isRepeated = windowEnd != null
                        windowEnd = arrival + COPY_WINDOW
                        launch { stop(isRepeated) }
                    }
                }
            join()
            listener.cancel()
        }
    } finally {
        withContext(NonCancellable) {
            // A copy that arrives after the removal would shut down the JVM.
            windowEnd?.let { delay(-it.elapsedNow()) }
            ShutdownSignals.remove(signals)
            stop(false)
        }
    }
}

/** Handles SIGTERM and SIGINT while there is a listener, and then restores the JVM's handlers. */
private object ShutdownSignals {
    private val listeners = mutableSetOf<Channel<ComparableTimeMark>>()
    private var previous = emptyMap<Signal, SignalHandler>()

    @Synchronized
    fun add(listener: Channel<ComparableTimeMark>) {
        if (listeners.isEmpty()) {
            val signals = listOf(Signal("TERM"), Signal("INT"))
            previous = signals.associateWith { signal -> Signal.handle(signal) { broadcast() } }
        }
        listeners += listener
    }

    @Synchronized
    fun remove(listener: Channel<ComparableTimeMark>) {
        listeners -= listener
        if (listeners.isNotEmpty()) return
        for ((signal, handler) in previous) Signal.handle(signal, handler)
    }

    @Synchronized
    private fun broadcast() = listeners.forEach { it.trySend(TimeSource.Monotonic.markNow()) }
}
