"""Counts the words of a site in parallel. Run it with `pinfold work workflow`."""

import pinfold

app = pinfold.App("/crawler")
SITE = {"a.example/": "one", "a.example/about": "two words", "b.example/": "three more words"}


def pages(site: str) -> list[str]:
    return [url for url in SITE if url.startswith(site)]


@app.task
def notify(message: str) -> None:
    print(message)


# [readme
@app.task
def count_words(url: str) -> int:
    return len(SITE[url].split())


@app.task
def total(counts: list[int]) -> int:
    return sum(counts)


def start_report(urls: list[str]) -> pinfold.Job[int]:
    parts = count_words.submit_many([(url,) for url in urls])
    report = total.submit([part.output for part in parts])  # total receives a list[int]
    notify.options(after=[report]).submit("done")  # order without data
    return report


@app.task(submit_once=True)  # another attempt finds the same parts
def crawl(site: str) -> int:  # fan-out that is known only at run time
    parts = count_words.submit_many([(url,) for url in sorted(pages(site))])
    return total.submit([part.output for part in parts]).output  # frees the slot
    # readme]
