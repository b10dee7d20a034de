/** Runs a test machine under systemd-nspawn, with a copy of a Debian root file system and an isolated network. This needs root. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { until } from "../../support/until.ts";

/** The machine's external IP address. It is the address that the manual uses for the first member. */
export const ADDRESS = "10.0.0.1";
const PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/** Resolves with the standard output, and rejects with all that was printed. */
export async function onHost(program: string, ...args: readonly string[]): Promise<string> {
  try {
    return (await promisify(execFile)(program, args, { maxBuffer: 2 ** 26 })).stdout.trim();
  } catch (error) {
    const { message, stdout } = error as Error & { stdout: string };
    throw new Error(`${message}${stdout}`);
  }
}

export class Machine {
  readonly root: string;
  readonly stop: () => Promise<void>;
  readonly #pid: string;

  private constructor(root: string, pid: string, stop: () => Promise<void>) {
    this.root = root;
    this.#pid = pid;
    this.stop = stop;
  }

  /** Boots the tree's systemd if it has one. */
  static async start(tree: string): Promise<Machine> {
    const folder = temporaryDirectory("machine");
    const root = join(folder, "root");
    await onHost("cp", "-a", tree, root);
    const boots = existsSync(join(root, "lib/systemd/systemd"));
    // On a host without systemd, the test must create the machine's control group itself.
    const groups = ["", "systemd", "unified"]
      .map((hierarchy) => join("/sys/fs/cgroup", hierarchy, basename(folder)))
      .filter(
        (group) => existsSync(join(dirname(group), "cgroup.procs")) && !existsSync("/run/systemd/system"),
      );
    for (const group of groups) mkdirSync(group);
    const nspawn = spawn(
      "sh",
      [
        ...["-c", 'read -r go && exec systemd-nspawn "$@"', "sh"],
        ...["--quiet", "--register=no", "--private-network", "--link-journal=no", "--console=pipe"],
        ...["--machine", basename(folder), "--directory", root],
        ...(groups.length > 0 ? ["--keep-unit"] : []),
        ...(boots ? ["--boot"] : ["--kill-signal=SIGKILL", "--as-pid2", "sleep", "infinity"]),
      ],
      { stdio: ["pipe", "ignore", "inherit"] },
    );
    const exited = once(nspawn, "exit");
    for (const group of groups) writeFileSync(join(group, "cgroup.procs"), String(nspawn.pid));
    nspawn.stdin.end("\n");
    const stop = async (): Promise<void> => {
      nspawn.kill();
      await exited;
      for (const group of groups) await onHost("find", group, "-depth", "-type", "d", "-delete");
      removeDirectory(folder);
    };
    try {
      let pid = "";
      await until(() => {
        [pid = ""] = readFileSync(`/proc/${nspawn.pid}/task/${nspawn.pid}/children`, "utf8").split(" ");
        // Check the process's name, because systemd-nspawn first starts a helper that only prepares the namespaces.
        const name = pid && existsSync(`/proc/${pid}`) ? readFileSync(`/proc/${pid}/comm`, "utf8") : "";
        return boots
          ? name === "systemd\n" && existsSync(`/proc/${pid}/root/run/systemd/private`)
          : name === "(sd-stubinit)\n";
      });
      const machine = new Machine(root, pid, stop);
      await machine.inNetwork("ip", "address", "add", `${ADDRESS}/32`, "dev", "lo");
      // Units that make no sense in a container may fail.
      if (boots) await machine.type("systemctl is-system-running --wait || true");
      return machine;
    } catch (error) {
      await stop();
      throw error;
    }
  }

  /** Runs a shell command as root, in /root. */
  type(command: string): Promise<string> {
    const spaces = ["--mount", "--uts", "--ipc", "--net", "--pid", "--root", "--wd"];
    const shell = [
      "env",
      "-i",
      "-C",
      "/root",
      `PATH=${PATH}`,
      "HOME=/root",
      "DEBIAN_FRONTEND=noninteractive",
      "sh",
      "-c",
    ];
    return onHost("nsenter", "--target", this.#pid, ...spaces, ...shell, command);
  }

  /** Runs one of the host's programs in the machine's network, so that the machine needs no client tools of its own. */
  inNetwork(program: string, ...args: readonly string[]): Promise<string> {
    return onHost("nsenter", "--target", this.#pid, "--net", program, ...args);
  }
}
