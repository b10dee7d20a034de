/**
 * Runs a pod's container with bubblewrap, so that the tests need no container engine. The container has the same files
 * and environment variables as the Dockerfile's image. Its root is read-only, and it runs as the pod's user without
 * capabilities. Resource limits are not applied.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { delay } from "../../../../load/lib/support.ts";

export const ENTRYPOINT = ["node", "/app/dist/jangada.js"];
/** Only release 2.0 has `@node-rs`, its binary of Argon2. */
const IMAGE_FILES = [
  "package.json",
  "dist/jangada.js",
  "dist/program",
  "node_modules/@lmdb",
  "node_modules/@node-rs",
];
const IMAGE_ENV = {
  NODE_ENV: "production",
  PATH: "/app/bin:/node/bin:/usr/bin:/bin",
  JANGADA_DATA_DIR: "/data",
  JANGADA_HOST: "0.0.0.0",
};

export interface Mount {
  readonly source: string;
  readonly target: string;
  readonly readOnly?: boolean | undefined;
}

export interface ContainerOptions {
  /** The built checkout that replaces the image. */
  readonly checkout: string;
  readonly hostname: string;
  readonly networkNamespace: string;
  readonly user: number;
  readonly group: number;
  readonly env: Readonly<Record<string, string>>;
  readonly mounts: readonly Mount[];
  readonly command: readonly string[];
  readonly logFile: string;
}

export interface RunningContainer {
  /** The prefix of a command line that runs a command in the container. */
  readonly exec: readonly string[];
  readonly exited: Promise<number>;
  hasExited(): boolean;
  kill(signal: NodeJS.Signals): void;
}

function sandboxFlags({ checkout, hostname, mounts }: ContainerOptions): string[] {
  return [
    ["--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", hostname, "--info-fd", "3"],
    ["--proc", "/proc", "--dev", "/dev"],
    ...[
      "/tmp",
      "/etc",
      "/run",
      "/app/bin",
      "/app/dist",
      "/app/node_modules",
      "/var/run/secrets/kubernetes.io",
    ].map((path) => ["--dir", path]),
    ...["/usr", "/bin", "/lib", "/lib64"].map((path) => ["--ro-bind-try", path, path]),
    ["--ro-bind", join(process.execPath, "../.."), "/node"],
    ...IMAGE_FILES.map((path) => ["--ro-bind-try", join(checkout, path), `/app/${path}`]),
    ["--symlink", "../dist/jangada.js", "/app/bin/jangada"],
    ...mounts.map(({ source, target, readOnly }) => [readOnly ? "--ro-bind" : "--bind", source, target]),
    ["--remount-ro", "/", "--chdir", "/app"],
  ].flat();
}

function runsAs(pid: number, user: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/status`, "utf8").includes(`Uid:\t${user}\t`);
  } catch {
    return false;
  }
}

export async function startContainer(options: ContainerOptions): Promise<RunningContainer> {
  const { user, group, env, command, networkNamespace, logFile } = options;
  const variables = Object.entries({ ...IMAGE_ENV, ...env }).map((pair) => pair.join("="));
  const privileges = [
    `--reuid=${user}`,
    `--regid=${group}`,
    "--clear-groups",
    "--no-new-privs",
    "--inh-caps=-all",
  ];
  const asUser = ["setpriv", ...privileges, "--pdeathsig=KILL", "env", "-i", ...variables];
  const sandbox = ["bwrap", "--die-with-parent", ...sandboxFlags(options)];
  const log = openSync(logFile, "a");
  const child = spawn(
    "nsenter",
    [`--net=/run/netns/${networkNamespace}`, ...sandbox, ...asUser, ...command],
    {
      stdio: ["ignore", log, log, "pipe"],
    },
  );
  closeSync(log);
  const exited = once(child, "exit").then(([code]) => code ?? 137);
  const hasExited = (): boolean => child.exitCode !== null || child.signalCode !== null;
  const pid: number = JSON.parse(await text(child.stdio[3] as Readable))["child-pid"];
  // The mounts are complete once the process has changed its user.
  while (!hasExited() && !runsAs(pid, user)) await delay(20);
  return {
    exec: ["nsenter", `--target=${pid}`, "--mount", "--uts", "--net", "--pid", "--root", "--wd", ...asUser],
    exited,
    hasExited,
    kill(signal) {
      if (!hasExited() && runsAs(pid, user)) process.kill(pid, signal);
    },
  };
}
