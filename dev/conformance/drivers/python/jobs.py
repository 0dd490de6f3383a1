"""The driver for the conformance cases of jobs in Python. DRIVERS.md describes the protocol."""

from __future__ import annotations

import json
import logging
import math
import sys
import time
import warnings
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from typing import Any

import pinfold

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
        elif name.endswith("key") and isinstance(given, dict):
            value = lambda *args, index=given["argument"]: args[index]  # noqa: E731
        elif name.endswith("_ms") and not isinstance(given, bool):
            value /= 1000
        converted["time_limit" if name == "start_to_close_ms" else name.removesuffix("_ms")] = value
    return converted


class Session:
    """One App, with its tasks and its worker."""

    def __init__(self, root: str, hosts: str, options: Mapping[str, Any]) -> None:
        self.app = pinfold.App(root, hosts, **keywords(options))
        self.hosts, self.running = hosts, ExitStack()
        self.tasks: dict[str, Any] = {}

    def handlers(self) -> dict[str, Callable[..., object]]:
        """Returns the handlers that the cases can name."""

        def flaky(n: int) -> int:
            if (attempt := pinfold.current_task().attempt) < n:
                raise Flaky
            return attempt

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

    def arguments(self, values: list[Any]) -> tuple[Any, ...]:
        """Replaces the placeholders of a call with outputs."""
        return tuple(
            self.app.job(it["$output"]).output if isinstance(it, dict) and "$output" in it else it
            for it in values
        )

    def info(self, args: Json) -> Json:
        """Describes a job once it has the state that the call waits for."""
        while (info := self.app.job(args["job"]).info()).state != args.get("state", info.state):
            time.sleep(0.01)
        return {
            it: getattr(info, it) for it in ("name", "state", "attempts", "cause", "error_type")
        }

    def manage(self, op: str, args: Json) -> Json:
        """Runs the operations that only Python and Node have."""
        match op:
            case "jobs":
                return {"ids": [job.id for job in self.app.jobs(**args)]}
            case "find":
                return {"id": getattr(self.task(args).find(args["key"]), "id", None)}
            case "purge":
                return {"count": self.task(args).purge(args["state"])}
            case "schedules":
                return {"names": [it.name for it in self.app.schedules()]}
            case "add_schedule":
                self.app.add_schedule(args["name"], self.task(args), **keywords(args["schedule"]))
            case "task":
                self.define(args)
            case _:
                getattr(self.task(args), op)()
        return {}

    def call(self, op: str, args: Json) -> Json:
        """Runs an operation, and returns its reply."""
        match op:
            case "work":
                for name in self.handlers().keys() - self.tasks.keys():
                    self.define({"name": name})
                self.running.enter_context(self.app.worker(args.get("concurrency", 4)))
            case "stop":
                self.running.close()
            case "submit":
                job = self.task(args).submit(*self.arguments(args.get("args", [])))
                return {"id": job.id, "existed": job.existed}
            case "submit_many":
                jobs = self.task(args).submit_many(map(self.arguments, args["calls"]))
                return {"ids": [job.id for job in jobs]}
            case "result":
                return {"value": self.app.job(args["job"]).result()}
            case "info":
                return self.info(args)
            case "cancel" | "retry":
                return {"changed": getattr(self.app.job(args["job"]), op)()}
            case _:
                return self.manage(op, args)
        return {}

    def close(self) -> None:
        """Stops the worker, and closes the App."""
        self.running.close()
        self.app.close()


def answer(sessions: dict[str, Session], command: Json) -> Json:
    """Carries out a command, and returns the line to print."""
    name = command["client"]
    if command["do"] == "open":
        sessions[name] = Session(command["root"], command["hosts"], {})
        return {"state": "connected"}
    if command["do"] == "close":
        sessions.pop(name).close()
        return {"closed": True}
    session, op, args = sessions[name], command["op"], command["args"]
    try:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", RuntimeWarning)
            if op == "app":
                sessions[name] = Session(session.app.root, session.hosts, args)
                session.close()
            reply = {} if op == "app" else session.call(op, args)
    except (pinfold.Error, TypeError, ValueError) as error:
        code = getattr(error, "name", "INVALID_ARGUMENT")
        return {"id": command["id"], "error": {"name": code, "message": str(error)}}
    return {"id": command["id"], "ok": {**reply, "warnings": len(caught)}}


def main() -> None:
    """Answers the commands on standard input."""
    logging.disable()
    sessions: dict[str, Session] = {}
    for command in map(json.loads, sys.stdin):
        if command["do"] == "exit":
            return
        print(json.dumps({"client": command["client"], **answer(sessions, command)}), flush=True)


main()
