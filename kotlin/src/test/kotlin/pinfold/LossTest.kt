package pinfold

import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancel
import kotlinx.coroutines.isActive
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNotNull
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertSame
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.extension.ExtendWith
import pinfold.junit.PinfoldExtension
import java.util.concurrent.CountDownLatch
import java.util.logging.Logger
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds

/** Tests of holders that block, write or release while their hold ends. */
@ExtendWith(PinfoldExtension::class)
class LossTest {
    @Test
    fun `a block that occupies its only thread is cancelled`(client: Client): Unit =
        runBlocking {
            assertFailsWith<ClaimLostException> {
                Lock(client, "/lock").withLock { hold ->
                    launch(Dispatchers.IO) { client.delete(hold.path) }
                    while (isActive) Thread.sleep(10)
                }
            }
        }

    @Test
    fun `a block that outlives its hold is logged`(client: Client): Unit =
        runBlocking {
            val logged = CountDownLatch(1)
            val logger = Logger.getLogger("pinfold")
            logger.setFilter { record ->
                if ("still running" in record.message) logged.countDown()
                true
            }
            val hold = Lock(client, "/lock").acquire()
            hold.whileHeldOrNull {
                launch(Dispatchers.IO) { client.delete(hold.path) }
                logged.await()
            }
            logger.filter = null
        }

    @Test
    fun `resigning cancels every block except the caller's`(client: Client): Unit =
        runBlocking {
            val term = LeaderElection(client, "/election").campaign()
            val other =
                async(start = CoroutineStart.UNDISPATCHED) {
                    term.whileHeldOrNull<Unit> { awaitCancellation() }
                }
            assertNotNull(term.whileHeldOrNull { term.whileHeld { term.resign() } })
            assertNull(other.await())
        }

    @Test
    fun `a rejected completion is not reported as a loss`(client: Client): Unit =
        runBlocking {
            val item = LockingQueue(client, "/items").apply { put(bytes("item")) }.consume()
            assertFailsWith<NoNodeException> {
                item.whileHeld { item.complete(listOf(MultiOp.Delete("/absent"))) }
            }
        }

    @Test
    fun `terms continue after a lost connection but not after another error`(
        server: Server,
        client: Client,
    ): Unit =
        runBlocking {
            val write = listOf(MultiOp.Set("/absent", null))
            val tokens = mutableListOf<Long>()
            assertFailsWith<NoNodeException> {
                LeaderElection(client, "/election").terms().collect { term ->
                    tokens += term.token
                    term.whileHeldOrNull {
                        if (tokens.size == 1) {
                            server.pauseLink()
                            launch { server.cutLink() }
                        }
                        term.write(write)
                    }
                    assertFalse(term.isHeld)
                    server.restoreLink()
                }
            }
            assertTrue(tokens.last() > tokens.first())
        }

    @Test
    fun `a wait that ends leaves nothing behind`(client: Client): Unit =
        runBlocking {
            val short = 50.milliseconds
            val acquisitions =
                listOf<suspend (Duration) -> Held?>(
                    { Lock(client, "/lock").tryAcquire(it) },
                    { ReadWriteLock(client, "/shared").writeLock.tryAcquire(it) },
                    { Semaphore(client, "/semaphore", 1).tryAcquire(it) },
                    { LeaderElection(client, "/election").tryCampaign(it) },
                    { Group(client, "/group").tryJoin(it, "member") },
                    { LockingQueue(client, "/items").tryConsume(it) },
                    { TaskQueue(client, "/tasks").tryClaim(it) },
                )
            LockingQueue(client, "/items").put(bytes("item"))
            TaskQueue(client, "/tasks").submit(bytes("task"))
            for (acquire in acquisitions) {
                val held = checkNotNull(acquire(Duration.INFINITE))
                assertNull(acquire(short))
                held.release()
                for (wait in 1..10) acquire(wait.milliseconds)?.release()
                assertNotNull(acquire(Duration.INFINITE))
            }
            assertNull(Queue(client, "/queue").tryTake(short))
            assertNull(DoubleBarrier(client, "/barrier", 2).tryEnter(short))
        }

    @Test
    fun `a hold that arrives as its wait ends is returned or released`(client: Client): Unit =
        runBlocking {
            val lock = Lock(client, "/lock")
            val hold = lock.acquire()
            val late =
                acquireWithin(1.milliseconds) {
                    runCatching { awaitCancellation() }
                    hold
                }
            assertSame(hold, late)
            launch { acquireWithin(Duration.INFINITE) { hold.also { cancel() } } }
            lock.acquire()
        }
}
