"""Draws both runs of the experiment as one SVG file: the CPU in use, the jobs, and the site's latency."""

import itertools
import json
import math
from pathlib import Path

from colocated.testbed import percentile

LAYOUTS = {"static": ("static partitions", "#d55e00"), "shared": ("shared", "#0072b2")}
LEFT, WIDTH, HEIGHT = 70, 680, 120
CPU_TOP, JOBS_TOP, LATENCY_TOP = 45, 205, 385
CPU_WINDOW, LATENCY_WINDOW = 4, 10


def text(x: float, y: float, content: object, anchor: str = "start", color: str = "#222") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{color}">{content}</text>'


def line(points: list[tuple[float, float]], color: str, width: int = 2) -> str:
    path = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
    return f'<polyline points="{path}" fill="none" stroke="{color}" stroke-width="{width}"/>'


def panel(top: int, title: str, series: dict[str, list], end: float, maximum: int) -> list[str]:
    parts = [text(LEFT, top - 12, title)]
    for value in (0, maximum // 2, maximum):
        y = top + HEIGHT * (1 - value / maximum)
        parts += [line([(LEFT, y), (LEFT + WIDTH, y)], "#ddd", 1), text(LEFT - 8, y + 4, value, "end")]
    for layout, points in series.items():
        parts.append(line([(LEFT + WIDTH * at / end, top + HEIGHT * (1 - value / maximum)) for at, value in points], LAYOUTS[layout][1]))
    return parts


def cpu_percent(run: dict) -> list[tuple[float, float]]:
    pairs = itertools.pairwise(run["cpu"][::CPU_WINDOW])
    return [(at, 100 * (after - before) / (end - start)) for (start, before), (end, after) in pairs for at in (start, end)]


def tails(run: dict) -> list[tuple[float, float]]:
    points = []
    for number, requests in itertools.groupby(run["requests"], lambda request: request[0] // LATENCY_WINDOW):
        tail = percentile((latency for _, latency in requests), 99)
        points += [(min(edge * LATENCY_WINDOW, run["cpu"][-1][0]), tail) for edge in (number, number + 1)]
    return points


def draw(directory: Path) -> Path:
    runs = {layout: json.loads((directory / f"{layout}.json").read_text()) for layout in LAYOUTS}
    end = math.ceil(max(run["cpu"][-1][0] for run in runs.values()) / 20) * 20
    parts = panel(CPU_TOP, "CPU that containers use (%)", {layout: cpu_percent(run) for layout, run in runs.items()}, end, 100)
    latencies = {layout: tails(run) for layout, run in runs.items()}
    slowest = math.ceil(max(tail for points in latencies.values() for _, tail in points) / 20) * 20
    parts += panel(LATENCY_TOP, f"The site's p99 in each {LATENCY_WINDOW} seconds (ms)", latencies, end, slowest)
    parts.append(text(LEFT, JOBS_TOP - 4, "Jobs, from submission to completion"))
    for position, (layout, (label, color)) in enumerate(LAYOUTS.items()):
        x = LEFT + 450 + 150 * position
        parts += [line([(x, 18), (x + 22, 18)], color, 6), text(x + 28, 22, label)]
        tenants = runs[layout]["jobs"].items()
        jobs = [(f"{name.removesuffix('s')} {number}", period) for name, periods in tenants for number, period in enumerate(periods, 1)]
        for row, (name, period) in enumerate(jobs):
            y = JOBS_TOP + 18 + 26 * row + 9 * position
            parts.append(line([(LEFT + WIDTH * at / end, y) for at in period], color, 8))
            parts += [text(LEFT - 8, y, name, "end")] if position else []
    parts += [text(LEFT + WIDTH * at / end, LATENCY_TOP + HEIGHT + 20, f"{at} s", "middle") for at in range(0, end + 1, 20)]
    head = '<svg xmlns="http://www.w3.org/2000/svg" width="780" height="540" viewBox="0 0 780 540" font-family="sans-serif" font-size="13">'
    file = directory / "colocation.svg"
    file.write_text("\n".join([head, '<rect width="780" height="540" fill="white"/>', *parts, "</svg>\n"]))
    return file
