import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.channels.Channel
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import pinfold.BadVersionException
import pinfold.Client
import pinfold.Counter
import pinfold.CreateMode
import pinfold.ElectionLayout
import pinfold.Group
import pinfold.LeaderElection
import pinfold.Lock
import pinfold.LockLayout
import pinfold.MultiOp
import pinfold.ReadWriteLock
import pinfold.Semaphore
import pinfold.TreeCache
import kotlin.time.Duration.Companion.seconds

// The Pinfold side of docs/zookeeper/clients.md. Each example matches the method of the same name
// in curator_theirs.java.

private val data = "data".encodeToByteArray()
private val done = Channel<String>(Channel.UNLIMITED)
private val scope = CoroutineScope(Dispatchers.Default)

private suspend fun create(client: Client): Any? {
    client.ensurePath("/a")
    return client.create("/a/b", data).path
}

private suspend fun createEphemeral(client: Client): Any? {
    return client.create("/app/w-", mode = CreateMode.EPHEMERAL_SEQUENTIAL).path
}

private suspend fun exists(client: Client): Any? {
    return client.exists("/none") != null
}

private suspend fun get(client: Client): Any? {
    val (data, stat) = client.get("/app")

    return "${data?.decodeToString()} ${stat.version}"
}

private suspend fun setIfUnchanged(client: Client): Any? {
    try {
        client.set("/app", data, version = 7)
    } catch (conflict: BadVersionException) {
        return "read again"
    }

    return null
}

private suspend fun getChildren(client: Client): Any? {
    return client.getChildren("/app").names
}

private suspend fun deleteTree(client: Client): Any? {
    client.deleteTree("/app")

    return client.exists("/app") != null
}

private suspend fun transaction(client: Client): Any? {
    client.multi(listOf(MultiOp.Check("/app", 0), MultiOp.Delete("/app/one")))

    return client.getChildren("/app").names
}

private suspend fun watchOnce(client: Client): Any? {
    val (now, change) = client.getAndWatch("/app")

    client.set("/app", now.data)
    return change.await().path
}

private suspend fun cache(client: Client): Any? {
    val cache = TreeCache.start(client, "/app")
    val one = cache.get("/app/one")

    cache.close()
    return one?.data?.decodeToString()
}

private suspend fun lock(client: Client): Any? {
    Lock(client, "/lock", LockLayout.CURATOR).withLock { work() }

    return done.receive()
}

private suspend fun lockInTime(client: Client): Any? {
    val hold = Lock(client, "/lock", LockLayout.CURATOR).tryAcquire(10.seconds)

    return hold != null
}

private suspend fun readLock(client: Client): Any? {
    ReadWriteLock(client, "/lock", LockLayout.CURATOR).readLock.withLock { work() }

    return done.receive()
}

private suspend fun semaphore(client: Client): Any? {
    Semaphore(client, "/pool", 3).withPermit { work() }

    return done.receive()
}

private suspend fun lead(client: Client): Any? {
    LeaderElection(client, "/leader", ElectionLayout.CURATOR_LATCH).lead { work() }

    return done.receive()
}

private suspend fun leadRepeatedly(client: Client): Any? {
    val terms = LeaderElection(client, "/leader", ElectionLayout.CURATOR_SELECTOR).terms()
    val job = scope.launch { terms.collect { it.whileHeldOrNull { work() } } }

    return List(2) { done.receive() }.also { job.cancelAndJoin() }
}

private suspend fun count(client: Client): Any? {
    return Counter(client, "/count").add(2)
}

private suspend fun group(client: Client): Any? {
    val group = Group(client, "/members")
    group.join("me")
    val names = group.members().map { it.id }

    return names
}

private fun work() {
    done.trySend("worked")
}

private val rows: List<Pair<String, suspend (Client) -> Any?>> =
    listOf(
        "create" to ::create,
        "createEphemeral" to ::createEphemeral,
        "exists" to ::exists,
        "get" to ::get,
        "setIfUnchanged" to ::setIfUnchanged,
        "getChildren" to ::getChildren,
        "deleteTree" to ::deleteTree,
        "transaction" to ::transaction,
        "watchOnce" to ::watchOnce,
        "cache" to ::cache,
        "lock" to ::lock,
        "lockInTime" to ::lockInTime,
        "readLock" to ::readLock,
        "semaphore" to ::semaphore,
        "lead" to ::lead,
        "leadRepeatedly" to ::leadRepeatedly,
        "count" to ::count,
        "group" to ::group,
    )

fun main(args: Array<String>) =
    runBlocking {
        for ((name, row) in rows) {
            Client.connect(args[0]).use { client ->
                for (child in client.getChildren("/").names - "zookeeper") {
                    client.deleteTree("/$child")
                }
                client.create("/app", "on".encodeToByteArray())
                client.create("/app/one", "1".encodeToByteArray())
                println("$name: ${row(client)}")
            }
        }
    }
