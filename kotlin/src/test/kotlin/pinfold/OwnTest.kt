package pinfold

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineName
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.TimeoutCancellationException
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancel
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.MutableStateFlow
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.update
import kotlinx.coroutines.isActive
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.extension.ExtendWith
import pinfold.junit.PinfoldExtension
import java.util.concurrent.CopyOnWriteArrayList
import java.util.concurrent.CountDownLatch
import java.util.concurrent.TimeUnit
import java.util.concurrent.atomic.AtomicInteger
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds

/** Tests of `Partitioner.own`. */
@ExtendWith(PinfoldExtension::class)
class OwnTest {
    private val touchRoot = listOf(MultiOp.Set("/", ByteArray(0)))

    private fun test(body: suspend CoroutineScope.() -> Unit) =
        runBlocking { withTimeout(60.seconds, body) }

    private suspend fun Client.members(path: String) = Group(this, "$path/members").members()

    @Test
    fun `a revoked block writes its last step, and the shares are even`(client: Client) =
        test {
            val items = listOf("a", "b", "c", "d", "e", "f")
            val lastWrites = AtomicInteger()

            fun start(
                capacity: Int,
                owned: MutableStateFlow<Int>,
            ) = launch {
                Partitioner.own(client, "/even", "$capacity", items, capacity, true) { _, hold ->
                    owned.update { it + 1 }
                    try {
                        awaitCancellation()
                    } finally {
                        withContext(NonCancellable) { hold.write(touchRoot + hold.check()) }
                        lastWrites.incrementAndGet()
                        owned.update { it - 1 }
                    }
                }
            }
            val (ofOne, ofTwo) = List(2) { MutableStateFlow(0) }
            val one = start(1, ofOne)
            ofOne.first { it == 6 }
            val two = start(5, ofTwo)
            ofTwo.first { it == 5 }
            assertEquals(1 to 5, ofOne.value to lastWrites.get())

            two.cancelAndJoin()
            assertEquals(listOf("1"), client.members("/even").map { it.id })
            ofOne.first { it == 6 }
            one.cancelAndJoin()
            assertEquals(16, lastWrites.get())
        }

    @Test
    fun `the guide's consumer stores the step that a cancellation interrupts`(client: Client) =
        test {
            val (name, items) = "one" to listOf("a")
            val started = CompletableDeferred<Unit>()
            val mayFinish = CountDownLatch(1)

            fun process(item: String): ByteArray {
                started.complete(Unit)
                mayFinish.await(30, TimeUnit.SECONDS)
                return item.encodeToByteArray()
            }
            val member =
                launch {
                    // [readme
                    Partitioner.own(client, "/shards", name, items, even = true) { item, hold ->
                        client.ensurePath("/offsets/$item")
                        while (isActive && hold.isHeld) {
                            val checkpoint = MultiOp.Set("/offsets/$item", process(item))
                            withContext(NonCancellable) { hold.write(listOf(checkpoint)) }
                        }
                    }
                    // readme]
                }
            started.await()
            member.cancel()
            mayFinish.countDown()
            member.join()
            assertEquals("a", client.get("/offsets/a").data?.decodeToString())
        }

    @Test
    fun `an item is claimed again after a return, a timeout in an outage and a loss`(
        server: Server,
    ) = test {
        val holds = CopyOnWriteArrayList<Hold>()
        val last = CompletableDeferred<Hold>()
        Client.connect(server.address) { renewSession = true }.use { client ->
            val run =
                launch {
                    Partitioner.own(client, "/again", "one", listOf("a")) { _, hold ->
                        holds += hold
                        if (holds.size == 1) return@own
                        if (holds.size == 2) {
                            server.pauseLink()
                            this@test.launch {
                                hold.awaitLoss()
                                server.restoreLink()
                            }
                            withTimeout(1.seconds) { client.get("/") }
                        }
                        if (holds.size == 3) server.expireSession(client.sessionId)
                        if (holds.size == 4) last.complete(hold)
                        awaitCancellation()
                    }
                }
            client.multi(listOf(last.await().check()))
            assertFailsWith<NoNodeException> { client.multi(listOf(holds[2].check())) }
            assertFailsWith<PinfoldException> { holds[2].write(touchRoot) }
            run.cancelAndJoin()
        }
    }

    @Test
    fun `the first error stops all blocks and names its item`(client: Client) =
        test {
            val other = CompletableDeferred<Hold>()
            val failure =
                assertFailsWith<NoNodeException> {
                    Partitioner.own(client, "/failing", "one", listOf("a", "b")) { item, hold ->
                        if (item == "b") {
                            other.await()
                            hold.write(listOf(MultiOp.Delete("/missing")))
                        }
                        other.complete(hold)
                        try {
                            awaitCancellation()
                        } finally {
                            error("a later failure")
                        }
                    }
                }
            assertTrue("the item \"b\"" in failure.message.orEmpty())
            assertEquals("/missing", failure.path)
            assertFalse(other.await().isHeld)
            assertTrue(client.members("/failing").isEmpty())
        }

    @Test
    fun `an error in the last step of a revoked block stops the run`(client: Client) =
        test {
            val failure =
                assertFailsWith<IllegalStateException> {
                    Partitioner.own(client, "/last", "one", listOf("a")) { _, _ ->
                        try {
                            Partitioner.start(client, "/last", "two", listOf("a"), 1_000_000)
                            awaitCancellation()
                        } finally {
                            error("cannot flush")
                        }
                    }
                }
            assertTrue("the item \"a\"" in failure.stackTraceToString())
        }

    @Test
    fun `a timeout without an outage ends the run`(client: Client) =
        test {
            assertFailsWith<TimeoutCancellationException> {
                Partitioner.own(client, "/timed-out", "one", listOf("a")) { _, _ ->
                    withTimeout(10.milliseconds) { awaitCancellation() }
                }
            }
            assertTrue(client.members("/timed-out").isEmpty())
        }

    @Test
    fun `cancelling ends a run that has yet to join`(client: Client) =
        test {
            val calls = AtomicInteger()
            val own: suspend () -> Unit = {
                Partitioner.own(client, "/taken", "one", listOf("a")) { _, _ ->
                    calls.incrementAndGet()
                }
            }
            launch {
                cancel()
                own()
            }.join()
            assertNull(client.exists("/taken"))

            Group(client, "/taken/members").join("one")
            val waiting = launch { own() }
            while (client.exists("/taken/claims") == null) delay(10)
            waiting.cancelAndJoin()
            assertEquals(0, calls.get())
        }

    @Test
    fun `blocks that block their threads all run, in the given context`(client: Client) =
        test {
            val items = List(100) { "$it" }
            val running = CountDownLatch(items.size)
            val name = CompletableDeferred<CoroutineName?>()
            val context = Dispatchers.IO + CoroutineName("shards") + Job()
            val run =
                launch {
                    Partitioner.own(client, "/many", "one", items, context = context) { _, _ ->
                        running.countDown()
                        check(running.await(30, TimeUnit.SECONDS))
                        name.complete(coroutineContext[CoroutineName])
                        awaitCancellation()
                    }
                }
            assertEquals("shards", name.await()?.name)
            run.cancelAndJoin()
        }

    @Test
    fun `bad arguments are rejected before joining`(client: Client) =
        test {
            val cases = listOf(Triple("o/ne", "a", 1), Triple("1", "a/b", 1), Triple("1", "a", -1))
            for ((id, item, capacity) in cases) {
                assertFailsWith<IllegalArgumentException> {
                    Partitioner.own(client, "/bad", id, listOf(item), capacity) { _, _ -> }
                }
            }
            assertNull(client.exists("/bad"))
        }

    @Test
    fun `the run ends with its session or client`(server: Server) =
        test {
            Client.connect(server.address).use { client ->
                assertFailsWith<SessionExpiredException> {
                    Partitioner.own(client, "/expired", "one", listOf("a")) { _, _ ->
                        server.expireSession(client.sessionId)
                        awaitCancellation()
                    }
                }
            }

            val client = Client.connect(server.address)
            Partitioner.own(client, "/closed", "one", listOf("a")) { _, _ ->
                client.close()
                awaitCancellation()
            }
        }
}
