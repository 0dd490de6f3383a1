"""The driver for the conformance cases of jobs in Python. DRIVERS.md describes the protocol."""

from __future__ import annotations

import dataclasses
import json
import logging
import math
import sys
import threading
import time
import warnings
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from datetime import datetime
from functools import partial
from typing import Any

import pinfold
from pinfold import testing

Json = dict[str, Any]


class Flaky(Exception):  # noqa: N818 - the cases expect this error type in every language
    """The failure of an attempt that is retried."""


def keywords(options: Mapping[str, Any]) -> Json:
    """Converts options from the names and the units of the API table."""
    converted = {}
    for name, given in options.items():
        value = math.inf if given == "inf" else given
        if name == "task_defaults":
            value = keywords(given)
        elif name.endswith(("key", "needs")) and isinstance(given, dict):
            value = lambda *args, index=given["argument"]: args[index]  # noqa: E731
        elif name.endswith("_ms") and not isinstance(given, bool | None):
            value /= 1000
        converted["time_limit" if name == "start_to_close_ms" else name.removesuffix("_ms")] = value
    return converted


def describe(record: Any) -> Json:
    """Converts a record to the names and the units of the API table."""
    fields = {field.name: getattr(record, field.name) for field in dataclasses.fields(record)}
    if "every" in fields:
        fields["every_ms"] = record.every and round(record.every * 1000)
    return fields


def encode(value: Any) -> object:
    """Converts the times and read-only mappings in a reply to JSON."""
    return value.isoformat() if isinstance(value, datetime) else dict(value)


class Owner:
    """A partitioner's run with one item, whose work provides an ability."""

    def __init__(self, opened: Json, provide: Callable[[pinfold.Hold], None]) -> None:
        self.client = pinfold.Client(opened["hosts"]).connect()
        self.member = pinfold.partitioner(self.client, f"{opened['root']}/group", "a", ["item"])
        self.hold: pinfold.Hold | None = None
        self.error: str | None = None
        self.thread = threading.Thread(target=self.run, args=(provide,), daemon=True)
        self.thread.start()

    def run(self, provide: Callable[[pinfold.Hold], None]) -> None:
        """Runs the partitioner, and keeps the name of its error."""

        def work(_: str, hold: pinfold.Hold) -> None:
            self.hold = hold
            provide(hold)

        try:
            self.member.run(work)
        except pinfold.Error as error:
            self.error = error.name

    def stop(self, is_lost: bool) -> None:
        """Stops the run without waiting, and deletes the claim if the hold is to be lost."""
        self.member.stop()
        if is_lost and self.hold is not None:
            self.client.delete(self.hold.path)

    def describe(self) -> Json:
        """Returns the reply to `owned`."""
        is_held = self.hold is not None and self.hold.held
        return {"is_held": is_held, "has_ended": not self.thread.is_alive(), "error": self.error}


class Session:
    """One App, with its tasks and its worker."""

    def __init__(self, opened: Json, options: Mapping[str, Any]) -> None:
        self.opened = opened
        converted = keywords(options)
        self.grace = converted.pop("grace", 8)
        self.app = pinfold.App(opened["root"], opened["hosts"], **converted)
        self.worker = self.app.worker()
        self.owners: list[Owner] = []
        self.running = ExitStack()
        self.tasks: dict[str, Any] = {}
        self.jobs: dict[str, Any] = {}
        self.runs: list[str] = []
        self.repaired = threading.Event()
        if opened["mode"] != "server":
            self.running.enter_context(getattr(testing, opened["mode"])(self.app))

    def part(self, name: str) -> str:
        """The handler that fails until `repair` if its argument names an error."""
        self.runs.append(name)
        if name.endswith("Error") and not self.repaired.is_set():
            raise type(name, (Exception,), {})("broken")
        return name

    def fan_out(self, attempts: list[Json]) -> object:
        """The handler that submits other parts in each attempt."""
        self.runs.append("fan_out")
        number = pinfold.current_task().attempt
        plan = attempts[number - 1]
        parts = self.tasks["part"].submit_many([(name,) for name in plan["parts"]])
        if plan["combine"]:
            combined = self.tasks["echo"].submit([job.output for job in parts])
            if number == len(attempts):
                return combined.output
        raise Flaky

    def stuck(self) -> list[str]:
        """The handler that ignores a cancellation."""
        self.runs.append("start")
        self.repaired.wait()
        self.runs.append("end")
        return self.runs

    def handlers(self) -> dict[str, Callable[..., object]]:
        """Returns the handlers that the cases can name."""

        def flaky(n: int) -> int:
            if (attempt := pinfold.current_task().attempt) < n:
                raise Flaky
            return attempt

        def unlimited(n: int) -> int:
            task = pinfold.current_task()
            if task.max_attempts != math.inf or task.is_last_attempt:
                raise pinfold.Fatal("the attempts are limited")
            return flaky(n)

        def fatal() -> None:
            raise pinfold.Fatal("fatal")

        def context() -> Json:
            task = pinfold.current_task()
            return {"max_attempts": task.max_attempts, "metadata": dict(task.metadata)}

        def parent(value: Json) -> str:
            is_first = pinfold.current_task().attempt == 1
            job = self.app.remote("echo").submit(dict(sorted(value.items(), reverse=is_first)))
            if is_first:
                raise Flaky
            return job.id

        return {
            "echo": lambda value: value,
            "add": lambda x, y: x + y,
            "flaky": flaky,
            "fatal": fatal,
            "hang": lambda: pinfold.current_task().wait_cancelled(60),
            "context": context,
            "forward": lambda value: self.app.remote("echo").submit(value).output,
            "parent": parent,
            "delegate": lambda job: self.app.job(job).output,
            "unlimited": unlimited,
            "part": self.part,
            "fan_out": self.fan_out,
            "stuck": self.stuck,
        }

    def define(self, args: Json) -> None:
        """Defines a task, and declares its schedule."""
        handler = self.handlers()[args.get("handler", args["name"])]
        options = keywords(args.get("options", {}))
        task = self.app.task(handler, name=args["name"], aliases=args.get("aliases", ()), **options)
        if "schedule" in args:
            task.schedule(**keywords(args["schedule"]))
        self.tasks[args["name"]] = task

    def task(self, args: Json) -> Any:
        """Returns the task that a call names, with the call's options."""
        task = self.tasks.get(args["task"]) or self.app.remote(args["task"])
        return task.options(**keywords(args["options"])) if "options" in args else task

    def job(self, args: Json) -> Any:
        """Returns the job that a call names, through its task if the call names one."""
        if "task" in args:
            return self.task(args).job(args["job"])
        return self.jobs.get(args["job"]) or self.app.job(args["job"])

    def resolve(self, value: Any) -> Any:
        """Replaces the placeholders in a value with the App's objects."""
        match value:
            case {"$job": job}:
                return self.jobs[job]
            case {"$output": job}:
                return self.jobs[job].output
            case {"$outcome": job}:
                return self.jobs[job].outcome
            case {"$task": name}:
                return self.task({**value, "task": name})
            case dict():
                return {name: self.resolve(item) for name, item in value.items()}
            case list():
                return [self.resolve(item) for item in value]
        return value

    def manage(self, op: str, args: Json) -> Json:
        """Runs the operations on a task or on the whole App."""
        target = self.task(args) if isinstance(args.get("task"), str) else self.app
        options = keywords(args.get("with", {}))
        match op:
            case "jobs":
                return {"ids": [job.id for job in self.app.jobs(**args)]}
            case "counts":
                counts = describe(target.counts())
                del counts["workers"]
                return {"counts": {name: count for name, count in counts.items() if count}}
            case "find":
                return {"id": getattr(self.task(args).find(args["key"]), "id", None)}
            case "purge":
                return {"count": self.task(args).purge(args["state"], **options)}
            case "retry_failed" | "run_delayed":
                return {"count": getattr(target, op)(**options)}
            case "schedules":
                return {"schedules": [describe(schedule) for schedule in self.app.schedules()]}
            case "add_schedule":
                self.app.add_schedule(args["name"], args["task"], **keywords(args["schedule"]))
            case "remove_schedule":
                return {"changed": self.app.remove_schedule(args["name"])}
            case _:
                getattr(target, op)(**options)
        return {}

    def call_job(self, op: str, args: Json) -> Json:
        """Runs the operations on a job."""
        method = getattr(self.job(args), op)
        match op:
            case "result":
                return {"value": method(**keywords(args.get("with", {})))}
            case "info":
                while (info := method()).state != args.get("state", info.state):
                    time.sleep(0.01)
                return describe(info)
            case "status":
                return {"waits_for": method().waits_for}
            case "workflow":
                return describe(method())
        return {"changed": method(**args.get("with", {}))}

    def call(self, op: str, args: Json) -> Json:
        """Runs an operation, and returns its reply."""
        match op:
            case "task":
                self.define(args)
            case "work":
                for name in self.handlers().keys() - self.tasks.keys():
                    self.define({"name": name})
                if self.opened["mode"] == "server":
                    self.worker = self.app.worker(args.get("concurrency", 4))
                    self.running.enter_context(self.worker)
            case "own":
                provide = partial(self.worker.provide, args["ability"], grace=self.grace)
                self.owners.append(Owner(self.opened, provide))
            case "disown":
                self.owners[-1].stop(args.get("is_lost", False))
            case "owned":
                return self.owners[-1].describe()
            case "stop":
                self.running.close()
            case "repair":
                self.repaired.set()
            case "runs":
                return {"runs": Counter(self.runs)}
            case "submit" | "run":
                job = self.task(args).submit(*args.get("args", []))
                self.jobs[job.id] = job
                value = job.result() if op == "run" else None
                return {"id": job.id, "existed": job.existed, "value": value}
            case "submit_many":
                jobs = self.task(args).submit_many(map(tuple, args["calls"]))
                self.jobs.update({job.id: job for job in jobs})
                return {"ids": [job.id for job in jobs], "existed": [job.existed for job in jobs]}
            case _:
                return self.call_job(op, args) if "job" in args else self.manage(op, args)
        return {}

    def close(self) -> None:
        """Stops the worker, and closes the App."""
        for owner in self.owners:
            owner.client.close()
        self.running.close()
        self.app.close()


def answer(sessions: dict[str, Session], command: Json) -> Json:
    """Carries out a command, and returns the line to print."""
    name = command["client"]
    if command["do"] == "open":
        sessions[name] = Session(command, {})
        return {"state": "connected"}
    if command["do"] == "close":
        sessions.pop(name).close()
        return {"closed": True}
    session, op, args = sessions[name], command["op"], command["args"]
    try:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", RuntimeWarning)
            if op == "app":
                sessions[name] = Session(session.opened, args)
                session.close()
            reply = {} if op == "app" else session.call(op, session.resolve(args))
    except (pinfold.Error, TypeError, ValueError) as error:
        failure = {field: getattr(error, field, None) for field in ("reason", "error_type")}
        failure["name"] = getattr(error, "name", "INVALID_ARGUMENT")
        return {"id": command["id"], "error": {**failure, "message": str(error)}}
    return {"id": command["id"], "ok": {**reply, "warnings": len(caught)}}


def main() -> None:
    """Answers the commands on standard input."""
    logging.disable()
    sessions: dict[str, Session] = {}
    for command in map(json.loads, sys.stdin):
        if command["do"] == "exit":
            return
        line = {"client": command["client"], **answer(sessions, command)}
        print(json.dumps(line, default=encode), flush=True)


main()
