package pinfold

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.channels.Channel
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.receiveAsFlow
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.AfterEach
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.Timeout
import org.junit.jupiter.api.extension.ExtendWith
import pinfold.internal.Notifier
import pinfold.junit.PinfoldExtension
import java.util.logging.Handler
import java.util.logging.LogRecord
import java.util.logging.Logger
import kotlin.time.Duration.Companion.seconds

/** Tests that the work of an election or a partitioner never fails or hangs silently. */
@ExtendWith(PinfoldExtension::class)
class WorkLogTest {
    private val lines = Channel<String>(Channel.UNLIMITED)
    private val handler =
        object : Handler() {
            override fun publish(record: LogRecord) {
                lines.trySend(record.message)
            }

            override fun flush() {}

            override fun close() {}
        }
    private val logger = Logger.getLogger("pinfold").apply { addHandler(handler) }

    @AfterEach
    fun removeHandler() = logger.removeHandler(handler)

    private suspend fun isLogged(vararg fragments: String): Boolean =
        withTimeoutOrNull(50.seconds) {
            lines.receiveAsFlow().first { line -> fragments.all { it in line } }
        } != null

    @Test
    fun `the exception of a leader is logged`(client: Client): Unit =
        runBlocking {
            assertFailsWith<IllegalStateException> {
                LeaderElection(client, "/failing").terms().collect { error("record 17") }
            }
            assertTrue(isLogged("record 17", "/failing"))
        }

    @Test
    fun `the exception of an item is logged`(client: Client): Unit =
        runBlocking {
            assertFailsWith<IllegalStateException> {
                Partitioner.own(client, "/shards", "a", listOf("broken")) { _, _ ->
                    error("record 17")
                }
            }
            assertTrue(isLogged("record 17", "item=\"broken\""))
        }

    // A stalled notification ignores the interrupt with which a timeout normally ends a test.
    @Test
    @Timeout(120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
    fun `a failed cancellation is logged and does not stall its caller`(): Unit =
        runBlocking {
            Notifier.end(Job()) { throw NoSuchMethodError() }
            assertTrue(isLogged("failed to cancel"))
        }

    @Test
    fun `a leader that outlives its cancellation is logged`(client: Client): Unit =
        runBlocking {
            val started = CompletableDeferred<Unit>()
            var wasLogged = false
            val leader =
                launch {
                    LeaderElection(client, "/stuck").lead {
                        withContext(NonCancellable) {
                            started.complete(Unit)
                            wasLogged = isLogged("still running 30 s", "/stuck")
                        }
                    }
                }
            started.await()
            leader.cancelAndJoin()
            assertTrue(wasLogged)
        }
}
