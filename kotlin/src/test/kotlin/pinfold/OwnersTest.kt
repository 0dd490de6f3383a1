package pinfold

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.onEach
import kotlinx.coroutines.flow.produceIn
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.extension.ExtendWith
import pinfold.junit.PinfoldExtension
import kotlin.time.Duration.Companion.seconds

/** Tests of `watchOwners`, the data of a partitioner's member, and `putData`. */
@ExtendWith(PinfoldExtension::class)
class OwnersTest {
    private val none = emptyMap<String, Owner>()

    private fun test(body: suspend CoroutineScope.() -> Unit) =
        runBlocking { withTimeout(60.seconds, body) }

    @Test
    fun `the flow follows an owner and its data`(client: Client) =
        test {
            val tables = client.watchOwners("/shards").produceIn(this)
            assertEquals(none, tables.receive())
            assertNull(client.exists("/shards"))

            val token = CompletableDeferred<Long>()
            val address = bytes("host:80")
            val member =
                launch {
                    Partitioner.own(
                        client,
                        "/shards",
                        "a",
                        listOf("x"),
                        data = address,
                    ) { _, hold ->
                        token.complete(hold.token)
                        awaitCancellation()
                    }
                }
            val expected = mapOf("x" to Owner("a", address, token.await()))
            while (tables.receive() != expected) continue
            member.cancelAndJoin()
            while (tables.receive() != none) continue
            tables.cancel()
        }

    @Test
    fun `a member that reads events publishes its data with each item`(client: Client) =
        test {
            Partitioner.start(client, "/shards", "a", listOf("x", "y"), data = bytes("host:80"))
            val owners = client.watchOwners("/shards").first { it.size == 2 }
            assertEquals(listOf("host:80", "host:80"), owners.values.map { it.data.text })
        }

    @Test
    fun `the flow completes when its client is closed`(client: Client) =
        test {
            val tables = client.watchOwners("/shards").onEach { client.close() }
            assertEquals(listOf(none), tables.toList())
        }

    @Test
    fun `putData creates or replaces a znode`(client: Client) =
        test {
            for ((version, value) in listOf("one", "two").withIndex()) {
                client.putData("/settings/a", bytes(value))
                val stored = client.get("/settings/a")
                assertEquals(value to version, stored.data.text to stored.stat.version)
            }
        }

    @Test
    fun `bad arguments are refused`(client: Client) =
        test {
            val large = ByteArray(1_000_001)
            assertFailsWith<IllegalArgumentException> { client.watchOwners("shards").first() }
            assertFailsWith<IllegalArgumentException> { client.putData("/shards", large) }
            assertFailsWith<IllegalArgumentException> {
                Partitioner.own(client, "/shards", "a", listOf("x"), data = large) { _, _ -> }
            }
            assertNull(client.exists("/shards"))
        }
}
