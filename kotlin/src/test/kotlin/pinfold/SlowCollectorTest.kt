package pinfold

import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.count
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.onEach
import kotlinx.coroutines.flow.takeWhile
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.extension.ExtendWith
import pinfold.junit.PinfoldExtension

/** Tests of collectors that fall behind a partitioner or an election's observer. */
@ExtendWith(PinfoldExtension::class)
class SlowCollectorTest {
    /** Waits until the only item has a token above [after], without collecting events. */
    private suspend fun Partitioner.heldToken(after: Long = 0): Long {
        while (true) {
            held().firstOrNull { it.token > after }?.let { return it.token }
            delay(10)
        }
    }

    @Test
    fun `partition calls apply to the latest gain that was collected`(client: Client): Unit =
        runBlocking {
            val checkpoint = listOf(MultiOp.Set("/shards", null))
            val shards = Partitioner.start(client, "/shards", "me", listOf("a"))
            val first = shards.events.first() as PartitionEvent.Gained
            client.delete("/shards/claims/a")
            val second = shards.heldToken(after = first.token)

            shards.events.first { it is PartitionEvent.Lost }
            assertFailsWith<ClaimLostException> { shards.write("a", checkpoint) }
            shards.release("a")
            assertEquals(second, shards.heldToken())

            shards.events.first { it == PartitionEvent.Gained("a", second) }
            // A replay of the first gain does not bring its ownership back.
            assertEquals(first, shards.events.first())
            shards.write("a", checkpoint)
            shards.release("a")
            assertTrue(shards.heldToken() > second)
        }

    @Test
    fun `a slow collector skips to the latest leader`(client: Client): Unit =
        runBlocking {
            val election = LeaderElection(client, "/election")
            var last: Leadership? = null
            val earlier =
                election
                    .observe()
                    .takeWhile { it.token != last?.token }
                    .onEach {
                        if (last == null) {
                            repeat(10) { election.lead { election.leader() } }
                            last = election.campaign()
                        }
                    }.count()
            // The observer may still have been reading the last changes.
            assertTrue(earlier <= 3, "$earlier earlier leaders")
        }
}
