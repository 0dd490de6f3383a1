package pinfold

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.SupervisorJob
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.job
import kotlinx.coroutines.launch
import pinfold.internal.EventBroadcaster
import pinfold.internal.Notifier
import pinfold.internal.Running
import pinfold.internal.Session
import pinfold.internal.each
import pinfold.internal.ffi.assignmentRequest
import pinfold.internal.masterAssign
import pinfold.internal.masterStart
import pinfold.internal.runUntilSignal
import pinfold.internal.stop
import kotlin.time.Duration

/** An event emitted by a [Master]. */
public sealed interface MasterEvent {
    /** This master became the leader. [token] is its fencing token. */
    public data class Elected(
        public val token: Long,
    ) : MasterEvent

    /** This master lost leadership. */
    public data object Deposed : MasterEvent

    /** A worker registered. */
    public data class WorkerJoined(
        public val worker: String,
    ) : MasterEvent

    /** A worker stopped or lost its session. Its jobs are reassigned to other workers. */
    public data class WorkerLeft(
        public val worker: String,
    ) : MasterEvent

    /** A job was assigned to a worker. */
    public data class TaskAssigned(
        public val task: String,
        public val worker: String,
    ) : MasterEvent

    /** A job was taken back from a worker that left or missed a deadline. */
    public data class TaskReassigned(
        public val task: String,
        public val worker: String,
    ) : MasterEvent

    /** The result of a job was committed. */
    public data class TaskCompleted(
        public val task: String,
        public val worker: String,
    ) : MasterEvent

    /** A job failed permanently and became a dead letter. */
    public data class TaskDead(
        public val task: String,
        public val reason: String,
    ) : MasterEvent

    /**
     * The master's session has ended or is at risk of expiring. The master will continue in a new
     * session.
     */
    public data class SessionLost(
        public val reason: String,
    ) : MasterEvent

    /** The master resumed in a new session. */
    public data object SessionRenewed : MasterEvent
}

/**
 * A function that chooses a worker for a job and returns the worker's ID.
 *
 * If the function returns `null`, the job stays unassigned. The master tries again when one of the
 * given `workers` changes or a new worker becomes available.
 */
public typealias Strategy = suspend (task: WaitingTask, workers: List<FreeWorker>) -> String?

/**
 * A master, which assigns the waiting jobs of a task queue to workers.
 *
 * Any number of masters can run at the same time, and they elect one leader. If the leader fails,
 * another master takes over. The new leader recovers the complete state from the znodes.
 */
public class Master private constructor(
    private val session: Session,
    private val handle: Long,
    private val broadcaster: EventBroadcaster<MasterEvent>,
) {
    /**
     * A hot flow of this master's events. The first collector receives every event since the start,
     * unless they exceed [unreadEventLimit][ClientOptions.unreadEventLimit] before it begins. Any
     * other collector begins with the 64 most recent events.
     */
    public val events: Flow<MasterEvent> = broadcaster.events

    /**
     * Suspends until this master has stopped.
     *
     * @throws ClosedException if the master stopped because of an error.
     */
    public suspend fun join(): Unit = broadcaster.join()

    /** Suspends until SIGTERM or SIGINT arrives, then stops this master. See [Worker.run]. */
    public suspend fun run(): Unit = runUntilSignal(::join) { stop() }

    /** Stops this master, which resigns if it is the leader. This function is idempotent. */
    public suspend fun stop(): Unit = session.stop(broadcaster.stopOperation, handle)

    public companion object {
        /**
         * Starts a master for the task queue at [root]. Returns once the master is registered as a
         * candidate, without waiting for it to be elected.
         *
         * @param id The ID of this master. If empty, a unique ID is generated.
         * @param maxAttempts The maximum number of attempts for jobs that do not set their own
         *   limit.
         * @param strategy The built-in strategy for choosing a worker for each job.
         * @param keepResults The age at which the master deletes a result. Zero keeps results
         *   forever.
         * @param keepDead The age at which the master deletes a dead letter. Zero keeps dead
         *   letters forever.
         * @param choose A custom strategy, which overrides [strategy]. If it throws, the exception
         *   is logged and the job keeps waiting.
         */
        public suspend fun start(
            client: Client,
            root: String,
            id: String = "",
            maxAttempts: Int = 3,
            strategy: AssignmentStrategy = AssignmentStrategy.LEAST_LOADED,
            keepResults: Duration = Duration.ZERO,
            keepDead: Duration = Duration.ZERO,
            choose: Strategy? = null,
        ): Master = start(client, root, id, maxAttempts, strategy, keepResults, keepDead, 0, choose)

        /**
         * Starts a master like the other overload, and limits the number of kept results.
         *
         * @param maxResults The number of results above which the master deletes the oldest,
         *   whatever their age. 0 means no limit.
         */
        public suspend fun start(
            client: Client,
            root: String,
            id: String = "",
            maxAttempts: Int = 3,
            strategy: AssignmentStrategy = AssignmentStrategy.LEAST_LOADED,
            keepResults: Duration = Duration.ZERO,
            keepDead: Duration = Duration.ZERO,
            maxResults: Int,
            choose: Strategy? = null,
        ): Master {
            val session = client.session
            val broadcaster = EventBroadcaster(session, "master_stop", ::masterEvent, isLog = true)
            val running =
                if (choose == null) broadcaster else StrategyRunner(session, broadcaster, choose)
            val effectiveStrategy = if (choose == null) strategy else AssignmentStrategy.OWN
            val handle =
                session.masterStart(
                    running,
                    root,
                    id,
                    maxAttempts,
                    effectiveStrategy,
                    keepResults,
                    keepDead,
                    maxResults,
                )
            return Master(session, handle, broadcaster)
        }
    }
}

/** Calls the application's [Strategy] whenever the master needs a worker for a job. */
private class StrategyRunner(
    private val session: Session,
    private val broadcaster: EventBroadcaster<MasterEvent>,
    private val choose: Strategy,
) : Running by broadcaster {
    private val scope = CoroutineScope(SupervisorJob() + Dispatchers.Default)

    override fun onEvent(
        handle: Long,
        event: RecipeEvent,
    ) {
        when (event.kind) {
            RecipeEventKind.WORKER_WANTED -> {
                scope.launch { assign(handle, event) }
            }

            RecipeEventKind.ENDED -> {
                Notifier.end(scope.coroutineContext.job) { cancel() }
            }

            else -> {}
        }
        broadcaster.onEvent(handle, event)
    }

    private suspend fun assign(
        handle: Long,
        event: RecipeEvent,
    ) {
        val (task, workers) = assignmentRequest(event.payload)
        val chosen =
            try {
                choose(waitingTaskOf(task), workers.each(::freeWorkerOf))
            } catch (failure: Throwable) {
                val message = "assignment strategy failed; job ${event.task} keeps waiting"
                System.getLogger("pinfold").log(System.Logger.Level.WARNING, message, failure)
                null
            }
        try {
            session.masterAssign(handle, event.task, chosen.orEmpty())
        } catch (_: PinfoldException) {
            // The master stopped while the strategy was running, so the choice is discarded.
        }
    }
}

private fun masterEvent(event: RecipeEvent): MasterEvent? =
    when (event.kind) {
        RecipeEventKind.MASTER_ELECTED -> MasterEvent.Elected(event.token)
        RecipeEventKind.MASTER_DEPOSED -> MasterEvent.Deposed
        RecipeEventKind.WORKER_JOINED -> MasterEvent.WorkerJoined(event.worker)
        RecipeEventKind.WORKER_LEFT -> MasterEvent.WorkerLeft(event.worker)
        RecipeEventKind.TASK_ASSIGNED -> MasterEvent.TaskAssigned(event.task, event.worker)
        RecipeEventKind.TASK_REASSIGNED -> MasterEvent.TaskReassigned(event.task, event.worker)
        RecipeEventKind.TASK_COMPLETED -> MasterEvent.TaskCompleted(event.task, event.worker)
        RecipeEventKind.TASK_DEAD -> MasterEvent.TaskDead(event.task, event.reason)
        RecipeEventKind.SESSION_LOST -> MasterEvent.SessionLost(event.reason)
        RecipeEventKind.SESSION_RENEWED -> MasterEvent.SessionRenewed
        else -> null
    }
