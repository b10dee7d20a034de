/**
 * Runs each node in its own network namespace, and cuts links with firewall rules there. A bridge in another namespace connects
 * the nodes. This process has an interface on that bridge too, and its packets are never dropped.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { isRoot, missingPrograms, runCommand, UndoList } from "../../lib/commands.ts";
import type { Cut, Place, Testbed } from "../../lib/testbed.ts";

const PORTS = { http: 8080, mqtt: 1883, peer: 7000 } as const;
/** The last number of this process's IP address. The nodes have .1 to .127, so a firewall rule for the /25 matches only them. */
const OUR_HOST = 254;
const NODES_PREFIX_BITS = 25;
const ID_MAX = 127;
/** The smallest queue of a slow link, which holds four full packets. TCP would hardly work with fewer. */
const QUEUE_BYTES_MIN = 4 * 1_514;
const QUEUE_SECONDS = 0.2;

/** The number of testbeds that this process has created. It keeps their names apart. */
let created = 0;

/** Returns what this machine lacks for creating network namespaces, or null if it lacks nothing. */
export function namespacesUnavailable(): string | null {
  if (!isRoot()) return "network namespaces need root";
  const missing = missingPrograms("ip", "iptables");
  return missing.length === 0 ? null : `not installed: ${missing.join(", ")} (packages iproute2, iptables)`;
}

export class NamespaceTestbed implements Testbed {
  /** The prefix of all namespace names. */
  readonly #name = `jf${process.pid}-${created++}`;
  /** The first three numbers of all addresses. */
  #net = "";
  readonly #directory: string;
  readonly #secretFile: string;
  readonly #undo = new UndoList();
  readonly #ids = new Set<number>();
  /** The `tc` arguments that remove the bandwidth limits. */
  readonly #unthrottles: (readonly string[])[] = [];

  private constructor(directory: string) {
    this.#directory = directory;
    this.#secretFile = join(directory, "cluster-secret");
  }

  /** Creates the bridge and this process's interface on it. The data directories and the cluster secret go into `directory`. */
  static async create(directory: string): Promise<NamespaceTestbed> {
    const testbed = new NamespaceTestbed(directory);
    const secret = "a secret of the fault campaign, long enough\n";
    writeFileSync(testbed.#secretFile, secret, { mode: 0o600 });
    try {
      await testbed.#makeBridge();
    } catch (error) {
      await testbed.close();
      throw error;
    }
    return testbed;
  }

  get #switch(): string {
    return `${this.#name}sw`;
  }

  async #makeBridge(): Promise<void> {
    await this.#makeNamespace(this.#switch);
    await runCommand("ip", "-n", this.#switch, "link", "add", "br0", "type", "bridge");
    await runCommand("ip", "-n", this.#switch, "link", "set", "br0", "up");
    const leg = await this.#claimNet();
    await this.#plugIn("us");
    await runCommand("ip", "addr", "add", `${this.#net}.${OUR_HOST}/24`, "dev", leg);
    await runCommand("ip", "link", "set", leg, "up");
  }

  /**
   * Chooses a /24 network that this machine has no route to, and creates this process's interface for it. Resolves with the
   * interface's name. That name contains the network, so the kernel refuses the second of two testbeds that choose the same one.
   */
  async #claimNet(): Promise<string> {
    const routes = await runCommand("ip", "route", "show", "table", "all");
    for (let tries = 0; tries < 250; tries++) {
      const net = `10.${100 + (process.pid % 100)}.${(Math.floor(process.pid / 100) + tries) % 250}`;
      if (routes.includes(`${net}.`)) continue;
      const leg = `jf${net}`;
      try {
        await runCommand(
          "ip",
          "link",
          "add",
          leg,
          "type",
          "veth",
          "peer",
          "name",
          "us",
          "netns",
          this.#switch,
        );
      } catch (error) {
        if (String(error).includes("File exists")) continue;
        throw error;
      }
      this.#undo.push("ip", "link", "del", leg);
      this.#net = net;
      return leg;
    }
    throw new Error("found no free network for the namespaces");
  }

  async #makeNamespace(name: string): Promise<void> {
    await runCommand("ip", "netns", "add", name);
    this.#undo.push("ip", "netns", "del", name);
  }

  async #plugIn(link: string): Promise<void> {
    await runCommand("ip", "-n", this.#switch, "link", "set", link, "master", "br0", "up");
  }

  namespaceOf(id: number): string {
    return `${this.#name}n${id}`;
  }

  addressOf(id: number): string {
    return `${this.#net}.${id}`;
  }

  async place(id: number): Promise<Place> {
    if (id > ID_MAX) throw new Error(`ids end at ${ID_MAX} here`);
    const namespace = this.namespaceOf(id);
    const inside = ["-n", namespace];
    await this.#makeNamespace(namespace);
    this.#ids.add(id);
    const ends = ["eth0", "type", "veth", "peer", "name", `n${id}`, "netns", this.#switch];
    await runCommand("ip", ...inside, "link", "add", ...ends);
    await this.#plugIn(`n${id}`);
    await runCommand("ip", ...inside, "addr", "add", `${this.addressOf(id)}/24`, "dev", "eth0");
    await runCommand("ip", ...inside, "link", "set", "lo", "up");
    await runCommand("ip", ...inside, "link", "set", "eth0", "up");
    const host = this.addressOf(id);
    const peer = { host, port: PORTS.peer };
    return {
      http: { host, port: PORTS.http },
      mqtt: { host, port: PORTS.mqtt },
      peer,
      advertised: peer,
      dataDir: join(this.#directory, `node-${id}`),
      logFile: join(this.#directory, `node-${id}.log`),
      launcher: ["ip", "netns", "exec", namespace],
      flags: ["--host", host, "--allow-anonymous", "--cluster-secret-file", this.#secretFile],
    };
  }

  async cut(id: number, cut: Cut): Promise<void> {
    const nodes = `${this.#net}.0/${NODES_PREFIX_BITS}`;
    const drop = (...match: readonly string[]): Promise<string> =>
      this.#filter(id, "-A", ...match, "-j", "DROP");
    if (cut !== "speaking") await drop("INPUT", "-i", "eth0", "-s", nodes);
    if (cut !== "hearing") await drop("OUTPUT", "-o", "eth0", "-d", nodes);
  }

  /** Cuts the link between two nodes, and no other. */
  async separate(id: number, otherId: number): Promise<void> {
    await this.#filter(id, "-A", "INPUT", "-s", this.addressOf(otherId), "-j", "DROP");
    await this.#filter(id, "-A", "OUTPUT", "-d", this.addressOf(otherId), "-j", "DROP");
  }

  /** Drops the fraction `lost` of the packets from peers, and duplicates the fraction `doubled` of those to peers. */
  async disturb(id: number, lost: number, doubled: number): Promise<void> {
    const nodes = `${this.#net}.0/${NODES_PREFIX_BITS}`;
    const some = (share: number): readonly string[] => [
      ...["-m", "statistic", "--mode", "random", "--probability", String(share)],
    ];
    await this.#filter(id, "-A", "INPUT", "-i", "eth0", "-s", nodes, ...some(lost), "-j", "DROP");
    if (doubled === 0) return;
    for (const other of this.#ids) {
      if (other === id) continue;
      const to = this.addressOf(other);
      const out = ["-t", "mangle", "-A", "POSTROUTING", "-o", "eth0", "-d", to];
      await this.#filter(id, ...out, ...some(doubled), "-j", "TEE", "--gateway", to);
    }
  }

  /**
   * Drops the packets between a node and its peers that the iptables arguments in `match` select, by default all. The
   * receiver drops them, because a sender's own firewall would report each drop to its TCP stack, as no real network does.
   */
  async drop(id: number, cut: Cut, ...match: readonly string[]): Promise<void> {
    const dropAt = (to: number, from: number): Promise<string> =>
      this.#filter(to, "-A", "INPUT", "-s", this.addressOf(from), ...match, "-j", "DROP");
    const others = [...this.#ids].filter((other) => other !== id);
    await Promise.all([
      ...(cut === "speaking" ? [] : others.map((other) => dropAt(id, other))),
      ...(cut === "hearing" ? [] : others.map((other) => dropAt(other, id))),
    ]);
  }

  /** Limits the bandwidth between a node and all its peers together, in each direction. It needs `tc`. */
  async throttle(id: number, kbitPerSecond: number): Promise<void> {
    const queueBytes = Math.max(QUEUE_BYTES_MIN, Math.round(kbitPerSecond * 125 * QUEUE_SECONDS));
    const nodes = `${this.#net}.0/${NODES_PREFIX_BITS}`;
    const limit = async (namespace: string, link: string, end: "src" | "dst"): Promise<void> => {
      const add = (kind: string, rest: string): Promise<string> =>
        runCommand("tc", "-n", namespace, kind, "add", "dev", link, ...rest.split(" "));
      await add("qdisc", "root handle 1: htb");
      this.#unthrottles.push(["-n", namespace, "qdisc", "del", "dev", link, "root"]);
      await add("class", `parent 1: classid 1:1 htb rate ${kbitPerSecond}kbit quantum 1514`);
      await add("qdisc", `parent 1:1 bfifo limit ${queueBytes}`);
      await add("filter", `parent 1: protocol ip u32 match ip ${end} ${nodes} flowid 1:1`);
    };
    await Promise.all([limit(this.namespaceOf(id), "eth0", "dst"), limit(this.#switch, `n${id}`, "src")]);
  }

  /**
   * Makes a node send packets of at most the MTU. By default a virtual link carries up to 64 KiB as one packet, which a firewall
   * rule or a queue would drop as a whole. Call it before the node starts.
   */
  async disableSegmentationOffload(id: number): Promise<void> {
    await runCommand("ip", "-n", this.namespaceOf(id), "link", "set", "eth0", "gso_max_segs", "1");
  }

  async heal(): Promise<void> {
    for (const args of this.#unthrottles.splice(0)) await runCommand("tc", ...args);
    for (const id of this.#ids) {
      await this.#filter(id, "-F");
      await this.#filter(id, "-t", "mangle", "-F");
    }
  }

  #filter(id: number, ...args: readonly string[]): Promise<string> {
    return runCommand("ip", "netns", "exec", this.namespaceOf(id), "iptables", "-w", ...args);
  }

  async close(): Promise<void> {
    await this.#undo.run();
  }
}
