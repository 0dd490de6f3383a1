package pinfold

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.flow.buffer
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.onEach
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import org.junit.jupiter.api.Assertions.assertNotNull
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.extension.ExtendWith
import pinfold.junit.PinfoldExtension
import kotlin.time.Duration.Companion.milliseconds

/** Tests that no rival is elected while a leader's block finishes its step. */
@ExtendWith(PinfoldExtension::class)
class HandOverTest {
    @Test
    fun `a closed client keeps its term until the block has ended`(
        server: Server,
        client: Client,
    ): Unit =
        runBlocking {
            val leader = Client.connect(server.address)
            var znodeInStep: Stat? = null
            LeaderElection(leader, "/closing").terms().collect { term ->
                term.whileHeldOrNull {
                    leader.close()
                    withContext(NonCancellable) { znodeInStep = client.exists(term.path) }
                }
            }
            assertNotNull(znodeInStep)
            LeaderElection(client, "/closing").campaign().resign()
        }

    @Test
    fun `a buffered flow resigns only after the blocks of its term`(client: Client): Unit =
        runBlocking {
            val election = LeaderElection(client, "/buffered")
            val hasStarted = CompletableDeferred<Unit>()
            var rivalInStep: Leadership? = null

            suspend fun work(term: Leadership) =
                term.whileHeldOrNull {
                    try {
                        hasStarted.complete(Unit)
                        awaitCancellation()
                    } finally {
                        withContext(NonCancellable) {
                            rivalInStep = election.tryCampaign(300.milliseconds)
                        }
                    }
                }

            coroutineScope {
                // The flow must not leave the term before its block has started.
                val terms =
                    election.terms().onEach { term ->
                        launch { work(term) }
                        hasStarted.await()
                    }
                terms.buffer().first()
            }
            assertNull(rivalInStep)
        }
}
