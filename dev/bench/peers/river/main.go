// Measures River with the worker in this process: PROGRAM ADDRESS CONCURRENCY BYTES TASKS.
//
// ADDRESS is the directory of PostgreSQL's socket. The procedure and the report are those of
// node/backlog.mjs, without the single tasks.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

const (
	batchSize      = 1000
	maxWarmupTasks = 5000
	stallTimeout   = time.Minute
	// The settings of River's own benchmark, `river bench`.
	fetchCooldown     = 2 * time.Millisecond
	fetchPollInterval = 20 * time.Millisecond
)

type upperArgs struct {
	Text string `json:"text"`
}

func (upperArgs) Kind() string { return "upper" }

type benchmark struct {
	pool               *pgxpool.Pool
	concurrency, bytes int
}

func main() {
	if len(os.Args) != 5 {
		log.Fatalf("usage: %s ADDRESS CONCURRENCY BYTES TASKS", os.Args[0])
	}
	ctx := context.Background()
	pool := must(pgxpool.New(ctx, "user=postgres host='"+os.Args[1]+"'"))
	defer pool.Close()
	migrator := must(rivermigrate.New(riverpgxv5.New(pool), &rivermigrate.Config{Logger: logger()}))
	must(migrator.Migrate(ctx, rivermigrate.DirectionUp, nil))

	bench, tasks := benchmark{pool, positive(os.Args[2]), positive(os.Args[3])}, positive(os.Args[4])
	bench.run(ctx, min((tasks+9)/10, maxWarmupTasks))
	must(pool.Exec(ctx, "TRUNCATE river_job"))
	report := bench.run(ctx, tasks)

	var server, fsync, commit string
	const settings = `SELECT split_part(current_setting('server_version'), ' ', 1),
		current_setting('fsync'), current_setting('synchronous_commit')`
	check(pool.QueryRow(ctx, settings).Scan(&server, &fsync, &commit))
	report["version"] = fmt.Sprintf("River %s, PostgreSQL %s", riverVersion(), server)
	report["durability"] = fmt.Sprintf("fsync %s, synchronous_commit %s", fsync, commit)
	check(json.NewEncoder(os.Stdout).Encode(report))
}

// run submits a backlog, drains it, checks the stored results and returns the measurements.
func (b benchmark) run(ctx context.Context, tasks int) map[string]any {
	var unhandled sync.WaitGroup
	unhandled.Add(tasks)
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[upperArgs]) error {
		defer unhandled.Done()
		return river.RecordOutput(ctx, strings.ToUpper(job.Args.Text))
	}))
	client := must(river.NewClient(riverpgxv5.New(b.pool), &river.Config{
		FetchCooldown:     fetchCooldown,
		FetchPollInterval: fetchPollInterval,
		Logger:            logger(),
		Queues:            map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: b.concurrency}},
		Workers:           workers,
	}))

	jobs := make([]river.InsertManyParams, tasks)
	for index := range jobs {
		number := strconv.Itoa(index)
		jobs[index].Args = upperArgs{number + strings.Repeat("x", max(b.bytes-len(number), 0))}
	}
	origin := time.Now()
	for first := 0; first < tasks; first += batchSize {
		must(client.InsertMany(ctx, jobs[first:min(first+batchSize, tasks)]))
	}
	submitted := time.Since(origin)
	// Autovacuum would have given the planner these statistics in a database that is in use.
	must(b.pool.Exec(ctx, "ANALYZE river_job"))

	// River sends this event after PostgreSQL has stored the result.
	completed, unsubscribe := client.SubscribeConfig(&river.SubscribeConfig{
		ChanSize: tasks,
		Kinds:    []river.EventKind{river.EventKindJobCompleted},
	})
	defer unsubscribe()
	fmt.Println("drain started")
	started := time.Since(origin)
	check(client.Start(ctx))
	go func() {
		// A running client would hold back its last, small batch of results for up to 250 ms.
		unhandled.Wait()
		check(client.Stop(ctx))
	}()
	stalled := time.AfterFunc(stallTimeout, func() { log.Fatal("the drain did not end in time") })
	for range tasks {
		<-completed
	}
	ended := time.Since(origin)
	fmt.Println("drain ended")
	stalled.Stop()
	<-client.Stopped()

	var correct int
	const results = `SELECT count(*) FROM river_job
		WHERE state = 'completed' AND metadata->>'output' = upper(args->>'text')`
	check(b.pool.QueryRow(ctx, results).Scan(&correct))
	if correct != tasks {
		log.Fatalf("%d of %d jobs have the correct result", correct, tasks)
	}
	return map[string]any{
		"tasks":                tasks,
		"submitted_per_second": float64(tasks) / submitted.Seconds(),
		"drain_started":        started.Seconds(),
		"drain_ended":          ended.Seconds(),
	}
}

func logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
}

func riverVersion() string {
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, module := range build.Deps {
			if module.Path == "github.com/riverqueue/river" {
				return strings.TrimPrefix(module.Version, "v")
			}
		}
	}
	return "of an unknown version"
}

func positive(text string) int {
	number, err := strconv.Atoi(text)
	if err != nil || number < 1 {
		log.Fatalf("%s is not a positive integer", text)
	}
	return number
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
