import { expect, it } from "vitest";
import { cpuQuota } from "../../../src/base/runtime/cgroups.ts";
import { defaultConfig, loadConfig } from "../../../src/config/config.ts";
import {
  autoWorkers,
  heapFlags,
  inheritedFlags,
  ownMemory,
  workerConfig,
} from "../../../src/node/workers/sizing.ts";

const MIB = 1024 ** 2;

it.each([
  [1, 8_192, 0],
  [2, 8_192, 0],
  [3, 8_192, 2],
  [8, 8_192, 7],
  [8, 1_024, 3],
  [8, 512, 0],
  [96, 65_536, 16],
])("--workers auto with %i cores and %i MiB chooses %i workers", (cores, mib, workers) => {
  expect(autoWorkers(cores, mib * MIB)).toBe(workers);
});

it.each([
  [{}, Number.POSITIVE_INFINITY],
  [{ "/sys/fs/cgroup/cpu.max": "max 100000\n" }, Number.POSITIVE_INFINITY],
  [{ "/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/cpu.max": "250000 100000\n" }, 2.5],
  [
    {
      "/proc/self/cgroup": "0::/system.slice/jangada.service\n",
      "/sys/fs/cgroup/system.slice/jangada.service/cpu.max": "800000 100000\n",
      "/sys/fs/cgroup/system.slice/cpu.max": "400000 100000\n",
    },
    4,
  ],
  [
    { "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "300000\n", "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n" },
    3,
  ],
  [
    {
      "/proc/self/cgroup": "2:cpu,cpuacct:/slice/unit\n",
      "/sys/fs/cgroup/cpu/slice/cpu.cfs_quota_us": "200000\n",
      "/sys/fs/cgroup/cpu/slice/cpu.cfs_period_us": "100000\n",
    },
    2,
  ],
])("the container's CPU quota is read from %j", (files: Record<string, string>, cores) => {
  expect(cpuQuota((path) => files[path] ?? "")).toBe(cores);
});

it("memory is divided evenly between processes, and a heap limit is only ever lowered", () => {
  expect(ownMemory({ workers: 3 }).totalBytes).toBe(Math.floor(ownMemory({ workers: 0 }).totalBytes / 4));
  expect(heapFlags({ heapBytes: 1_024 * MIB, totalBytes: 400 * MIB })).toEqual(["--max-old-space-size=300"]);
  expect(heapFlags({ heapBytes: 200 * MIB, totalBytes: 400 * MIB })).toEqual([]);
});

it("the node's rate limit for new connections is divided among its workers", () => {
  const config = { ...defaultConfig(), workers: 4 };
  expect(workerConfig(config).admissionsPerSecond).toBeNull();
  expect(workerConfig({ ...config, admissionsPerSecond: 10 }).admissionsPerSecond).toBe(2.5);
});

it("workers inherit Node's flags, except those for the debugger and for -e", () => {
  const flags = [
    "--inspect-port",
    "9230",
    "--v8-pool-size=1",
    "-e",
    "run()",
    "--require",
    "agent",
    "--inspect",
  ];
  expect(inheritedFlags(flags)).toEqual(["--v8-pool-size=1", "--require", "agent"]);
});

it.each([
  ["--workers many", "a whole number from 0 to 64, or auto"],
  ["--workers 65", "a whole number from 0 to 64, or auto"],
  ["--workers auto --edge-of http://127.0.0.1:8080", "start more edges"],
])("refuses %s", (line, remedy) => {
  expect(() => loadConfig({ argv: line.split(" "), environment: {}, readFile: () => "" })).toThrow(remedy);
});
