import { expect, it } from "vitest";
import { memoryLimit } from "../../../src/base/runtime/cgroups.ts";

const NO_LIMIT = "9223372036854771712\n";

it.each<[string, string, Record<string, string>, number]>([
  ["a system without cgroups", "", {}, Number.POSITIVE_INFINITY],
  ["a container", "0::/", { "memory.max": "512\n", "memory.high": "max\n" }, 512],
  [
    "a systemd slice",
    "0::/iot.slice/unit",
    { "iot.slice/unit/memory.max": "max\n", "iot.slice/memory.max": "256\n" },
    256,
  ],
  [
    "a throttled slice",
    "0::/iot.slice/unit",
    { "iot.slice/unit/memory.max": "512\n", "iot.slice/memory.high": "300\n" },
    300,
  ],
  [
    "a parent group in cgroup v1",
    "4:memory:/task/app\n0::/",
    { "memory/task/app/memory.limit_in_bytes": NO_LIMIT, "memory/task/memory.limit_in_bytes": "256\n" },
    256,
  ],
  [
    "a parent that the container cannot see",
    "4:memory:/ecs/task/app",
    {
      "memory/memory.limit_in_bytes": NO_LIMIT,
      "memory/memory.stat": "rss 1\nhierarchical_memory_limit 256\n",
    },
    256,
  ],
  [
    "a container with a reservation",
    "4:memory:/",
    { "memory/memory.limit_in_bytes": "512\n", "memory/memory.soft_limit_in_bytes": "64\n" },
    512,
  ],
])("the cgroup memory limit is found for %s", (_, groups, files, bytes) => {
  const read = (path: string) =>
    path === "/proc/self/cgroup" ? groups : (files[path.replace("/sys/fs/cgroup/", "")] ?? "");
  expect(memoryLimit(read)).toBe(bytes);
});
