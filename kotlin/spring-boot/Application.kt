// A Spring Boot service that leads, holds a lock and runs jobs until the JVM shuts down.
// dev/x/src/packages/spring_boot.rs builds it, and waits for the lines that it prints.

package example

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import org.springframework.beans.factory.annotation.Value
import org.springframework.boot.autoconfigure.SpringBootApplication
import org.springframework.boot.runApplication
import org.springframework.context.SmartLifecycle
import org.springframework.context.annotation.Bean
import org.springframework.stereotype.Component
import pinfold.Client
import pinfold.LeaderElection
import pinfold.Lock
import pinfold.Master
import pinfold.Worker
import kotlin.time.Duration.Companion.seconds

@SpringBootApplication(proxyBeanMethods = false)
class Application {
    /** Returns the client, which Spring closes after it has stopped [Service]. */
    @Bean
    fun client(
        @Value("\${hosts}") hosts: String,
    ): Client = Client.open(hosts) { sessionTimeout = 40.seconds }
}

@Component
class Service(
    private val client: Client,
) : SmartLifecycle {
    private var job: Job? = null

    override fun start() {
        job =
            CoroutineScope(Dispatchers.IO).launch {
                Master.start(client, "/jobs")
                Worker.start(client, "/jobs", context = coroutineContext) { task ->
                    workUntilCancelled("the ${task.payload.decodeToString()} job")
                }
                LeaderElection(client, "/leader").terms().collect { term ->
                    term.whileHeldOrNull {
                        Lock(client, "/lock").withLock { workUntilCancelled("the leader's work") }
                    }
                }
            }
    }

    override fun stop() {
        runBlocking { job?.cancelAndJoin() }
    }

    override fun isRunning(): Boolean = job?.isActive == true
}

private suspend fun workUntilCancelled(name: String): Nothing {
    println("started $name")
    try {
        awaitCancellation()
    } finally {
        println("cancelled $name")
    }
}

fun main(args: Array<String>) {
    runApplication<Application>(*args) { isKeepAlive = true }
}
