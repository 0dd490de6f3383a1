import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import pinfold.Client
import pinfold.Server
import pinfold.TaskQueue
import kotlin.time.Duration.Companion.hours

fun main(args: Array<String>) {
    val hosts = args.firstOrNull() ?: return Server.start().use { work(it.address) }
    work(hosts)
}

private fun work(hosts: String) =
    runBlocking {
        Client.connect(hosts).use { client ->
            val queue = TaskQueue(client, "/queue")
            val texts = listOf("one", "two", "three")
            val tasks = texts.map { queue.submit(it.encodeToByteArray()) }
            println("submitted ${tasks.size}")

            repeat(tasks.size) {
                val claim = queue.claim("w1")
                try {
                    check(claim.isHeld) { "the claim was lost" }
                    val text = claim.payload.decodeToString()
                    println("claimed $text")
                    claim.complete(text.uppercase().encodeToByteArray())
                } finally {
                    // Returns the task to the queue unless it is complete.
                    withContext(NonCancellable) { claim.release() }
                }
            }

            for ((text, task) in texts.zip(tasks)) {
                println("result $text = ${queue.result(task).result.decodeToString()}")
            }
            val (waiting, assigned, done) = queue.counts()
            println("counts: waiting $waiting, assigned $assigned, done $done")
            // The queue keeps each result until a client deletes it. A master can delete old
            // results automatically.
            queue.forgetResults(1.hours)
            println("done")
        }
    }
