package pinfold

import kotlinx.coroutines.async
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.filterIsInstance
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.onEach
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.params.ParameterizedClass
import org.junit.jupiter.params.provider.MethodSource
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds

@ParameterizedClass
@MethodSource("pinfold.Servers#all")
class DataTest(
    private val server: String,
) {
    @Test
    fun `a tree cache is populated and tracks changes`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                client.create("/tree", bytes("root"))
                client.create("/tree/a", bytes("1"))
                val cache = TreeCache.start(client, "/tree")
                assertEquals("1", cache.get("/tree/a")?.data.text)
                assertEquals(listOf("a"), cache.children("/tree"))
                cache.events.first { it == CacheEvent.Initialized }
                client.set("/tree/a", bytes("2"))
                val changed = cache.events.filterIsInstance<CacheEvent.Changed>().first()
                assertEquals("/tree/a" to "2", changed.path to changed.data.text)
                assertEquals("2", cache.get("/tree/a")?.data.text)
                client.delete("/tree/a")
                cache.events.first { it == CacheEvent.Removed("/tree/a") }
                assertNull(cache.get("/tree/a"))
                cache.close()
                cache.close()
            }
        }

    @Test
    fun `a tree cache keeps only the latest values for its first collector`() =
        inChroot(server) { hosts ->
            Client.connect(hosts) { unreadEventLimit = 16 }.use { client ->
                client.create("/tree", bytes("0"))
                val cache = TreeCache.start(client, "/tree")
                for (value in 1..20) {
                    client.set("/tree", bytes("$value"))
                    while (cache.get("/tree")?.data.text != "$value") delay(1)
                }
                val (added, initialized) = cache.events.take(2).toList()
                assertEquals("20", (added as CacheEvent.Added).data.text)
                assertEquals(CacheEvent.Initialized, initialized)
            }
        }

    @Test
    fun `the flow of a tree cache ends with the cache or its client`() =
        inChroot(server) { hosts ->
            for (closesClient in listOf(false, true)) {
                Client.connect(hosts).use { client ->
                    val cache = TreeCache.start(client, "/absent")
                    val close = suspend { if (closesClient) client.close() else cache.close() }
                    val events = cache.events.onEach { close() }.toList()
                    assertEquals(listOf(CacheEvent.Initialized), events)
                }
            }
        }

    @Test
    fun `the flow of a tree cache throws the error that has ended it`() =
        inChroot(server) { hosts ->
            Client.connect(hosts) { sessionTimeout = 2000.milliseconds }.use { client ->
                client.create("/tree")
                val cache = TreeCache.start(client, "/tree")
                client.setAcl("/tree", listOf(Acl(Acl.ADMIN, "world", "anyone")))
                repeat(2) {
                    val events = mutableListOf<CacheEvent>()
                    assertFailsWith<NoAuthException> { cache.events.toList(events) }
                    assertTrue(CacheEvent.Initialized in events)
                }
            }
        }

    @Test
    fun `a tree cache that has ended answers no lookup although nobody collects`() =
        inChroot(server) { hosts ->
            Client.connect(hosts) { sessionTimeout = 2000.milliseconds }.use { client ->
                client.create("/tree")
                val cache = TreeCache.start(client, "/tree")
                client.setAcl("/tree", listOf(Acl(Acl.ADMIN, "world", "anyone")))
                assertFailsWith<NoAuthException> { while (cache.get("/tree") != null) delay(10) }
            }
        }

    @Test
    fun `a persistent node is recreated after deletion`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val node = PersistentNode.start(client, "/kept", bytes("1"))
                val first = node.kept()
                node.set(bytes("2"))
                client.delete("/kept")
                val recreated =
                    node.events.filterIsInstance<NodeEvent.Kept>().first {
                        it.node.token > first.token
                    }
                assertEquals("/kept", recreated.node.path)
                assertEquals("2", client.get("/kept").data.text)
                node.close()
                assertNull(client.exists("/kept"))
            }
        }

    @Test
    fun `subtrees are created, copied and deleted recursively`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                client.ensurePath("/a/b/c")
                client.copyTree("/a", "/copy")
                client.deleteTree("/a")
                assertNull(client.exists("/a"))
                assertEquals(listOf("c"), client.getChildren("/copy/b").names)
            }
        }

    @Test
    fun `a queue delivers each item once in priority order`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val queue = Queue(client, "/queue")
                assertNull(queue.tryTake())
                assertNull(withTimeoutOrNull(50.milliseconds) { queue.take() })
                queue.putAll(listOf(bytes("1"), bytes("2")))
                queue.put(bytes("0"), priority = 0)
                assertEquals("0", queue.peek()?.data.text)
                assertEquals(3, queue.size())
                val taken = concurrently(3) { queue.take().data.text }
                assertEquals(listOf("0", "1", "2"), taken.map { it.orEmpty() }.sorted())
                assertEquals(0, queue.size())
            }
        }

    @Test
    fun `a locking queue keeps an item until it is completed`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val queue = LockingQueue(client, "/queue")
                queue.put(bytes("1"))
                val released = queue.consume().also { it.release() }
                val item = queue.consume()
                client.multi(listOf(item.check()))
                assertFailsWith<NoNodeException> { client.multi(listOf(released.check())) }
                assertEquals("1", item.data.text)
                assertNull(queue.tryConsume())
                assertEquals(1, queue.size())
                item.complete(listOf(MultiOp.Create("/done")))
                assertEquals(0, queue.size())
                assertEquals(0, client.exists("/done")?.version)
            }
        }

    @Test
    fun `barriers release all waiting clients`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val barrier = Barrier(client, "/barrier")
                barrier.set()
                assertTrue(barrier.isSet())
                val wait = async { barrier.await() }
                barrier.remove()
                wait.await()
                assertFalse(barrier.isSet())

                assertNull(
                    withTimeoutOrNull(50.milliseconds) { DoubleBarrier(client, "/two", 2).enter() },
                )
                val rounds = concurrently(2) { DoubleBarrier(client, "/two", 2).enter() }
                concurrently(2) { rounds[it].leave() }
            }
        }

    @Test
    fun `a counter applies each addition exactly once`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val counter = Counter(client, "/count")
                assertEquals(0, counter.get())
                assertEquals((1L..20L).toList(), concurrently(20) { counter.add(1) }.sorted())
                assertFalse(counter.compareAndSet(expected = 7, number = 8))
                assertTrue(counter.compareAndSet(expected = 20, number = -1))
                counter.set(5)
                assertEquals(5, counter.get())
            }
        }

    @Test
    fun `a schedule can be listed, paused, run and removed`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val schedules = Schedules(client, "/app")
                schedules.add("nightly", bytes("x"), cron = "0 3 * * *", zone = "Europe/Berlin")
                schedules.add("hourly", bytes("y"), every = 1.hours, skipOverlap = true)
                assertEquals(listOf("hourly", "nightly"), schedules.list().map { it.name }.sorted())
                schedules.pause("nightly")
                assertTrue(schedules.list().single { it.name == "nightly" }.isPaused)
                schedules.resume("nightly")
                val task = schedules.run("nightly")
                assertEquals(task, TaskQueue(client, "/app").claim().task)
                assertTrue(schedules.remove("nightly"))
                assertFalse(schedules.remove("nightly"))
                assertFailsWith<IllegalArgumentException> {
                    schedules.add("bad", bytes(""), cron = "often")
                }
            }
        }
}
