package pinfold

import kotlinx.coroutines.TimeoutCancellationException
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.extension.ExtendWith
import pinfold.junit.PinfoldExtension
import java.util.concurrent.CopyOnWriteArrayList
import java.util.logging.Level
import java.util.logging.Logger
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds

/** Tests of `withTimeout` in the work of a leader that collects `terms()`. */
@ExtendWith(PinfoldExtension::class)
class TermTimeoutTest {
    @Test
    fun `a timeout in an outage ends only the term`(
        server: Server,
        client: Client,
    ): Unit =
        runBlocking {
            val tokens = mutableListOf<Long>()
            LeaderElection(client, "/election").terms().first { term ->
                tokens += term.token
                val result =
                    term.whileHeldOrNull {
                        if (tokens.size == 1) {
                            server.pauseLink()
                            withTimeout(1.seconds) { client.get("/") }
                        }
                    }
                server.restoreLink()
                result != null
            }
            assertTrue(tokens.last() > tokens.first())
        }

    @Test
    fun `any other timeout ends the flow with a warning`(client: Client): Unit =
        runBlocking {
            val warnings = CopyOnWriteArrayList<String>()
            val logger = Logger.getLogger("pinfold")
            logger.setFilter { record ->
                if (record.level == Level.WARNING) warnings += record.message
                true
            }
            val election = LeaderElection(client, "/timed-out")
            assertFailsWith<TimeoutCancellationException> {
                election.terms().collect { term ->
                    term.whileHeldOrNull { withTimeout(10.milliseconds) { awaitCancellation() } }
                }
            }
            logger.filter = null
            assertEquals(1, warnings.count { "leaves the election at /timed-out" in it })
            assertTrue(election.candidates().isEmpty())
        }
}
