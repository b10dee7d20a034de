/** A cluster of real processes. It can be started, grown and shrunk, and polled until all its nodes agree. */
import { ClusterNode, type ClusterStatus } from "./cluster-node.ts";
import { type Answer, HttpConnection } from "./http-client.ts";
import { type Address, edgeFlags } from "./server.ts";
import { delay, waitUntil } from "./support.ts";
import type { Place, Testbed } from "./testbed.ts";

export interface ClusterOptions {
  readonly size: number;
  readonly testbed: Testbed;
  /** The number of edges to start. Each is given the addresses of all members. */
  readonly edges?: number;
  /** Additional flags for every node. */
  readonly flags?: readonly string[];
  /** The options for Node.js itself. */
  readonly nodeArgs?: readonly string[];
}

const LEADER_TIMEOUT_MS = 30_000;
const CHANGE_TIMEOUT_MS = 60_000;
const CHANGE_RETRY_MS = 200;
const POLL_MS = 50;

export class Cluster {
  readonly testbed: Testbed;
  readonly #flags: readonly string[];
  readonly #nodeArgs: readonly string[];
  readonly #nodes = new Map<number, ClusterNode>();
  readonly #edges: ClusterNode[] = [];
  #nextId = 1;

  private constructor({ testbed, flags = [], nodeArgs = [] }: ClusterOptions) {
    this.testbed = testbed;
    this.#flags = flags;
    this.#nodeArgs = nodeArgs;
  }

  /** Starts a new cluster with `--initial-cluster`. Resolves when all nodes are ready. */
  static async start(options: ClusterOptions): Promise<Cluster> {
    const cluster = new Cluster(options);
    const places: [number, Place][] = [];
    for (let id = 1; id <= options.size; id++) places.push([id, await options.testbed.place(id)]);
    const founders = places
      .map(([id, { advertised }]) => `${id}=${advertised.host}:${advertised.port}`)
      .join(",");
    for (const [id, place] of places) {
      const flags = ["--initial-cluster", founders, ...cluster.#flags];
      cluster.#nodes.set(id, new ClusterNode(id, place, flags, cluster.#nodeArgs));
    }
    cluster.#nextId = options.size + 1;
    try {
      await Promise.all(cluster.nodes.map((node) => node.start()));
      await Promise.all(Array.from({ length: options.edges ?? 0 }, () => cluster.addEdge()));
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  /** All members, running or not. */
  get nodes(): readonly ClusterNode[] {
    return [...this.#nodes.values()];
  }

  get running(): readonly ClusterNode[] {
    return this.nodes.filter((node) => node.running);
  }

  /** All edges, running or not. They are not among `nodes`. */
  get edges(): readonly ClusterNode[] {
    return this.#edges;
  }

  /** The processes that clients connect to, running or not: the edges, or the members if the cluster has no edges. */
  get servers(): readonly ClusterNode[] {
    return this.#edges.length > 0 ? this.#edges : this.nodes;
  }

  /** Returns a random entry of `servers` that is running and not paused. */
  anyNode(random: () => number): ClusterNode | undefined {
    const nodes = this.servers.filter(({ running, paused }) => running && !paused);
    return nodes[Math.floor(random() * nodes.length)];
  }

  /** Returns the member with this id. Throws if there is none. */
  node(id: number): ClusterNode {
    const node = this.#nodes.get(id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  /** Waits until a node reports itself as the leader, and a majority of the running nodes agrees. */
  async leader(): Promise<ClusterNode> {
    let found: ClusterNode | undefined;
    const reached = await waitUntil(
      async () => {
        found = this.#agreedLeader(await this.statuses());
        return found !== undefined;
      },
      LEADER_TIMEOUT_MS,
      POLL_MS,
    );
    if (!reached || found === undefined) throw new Error(`no leader in ${LEADER_TIMEOUT_MS} ms`);
    return found;
  }

  #agreedLeader(statuses: readonly ClusterStatus[]): ClusterNode | undefined {
    const term = Math.max(...statuses.map((status) => status.term));
    const current = statuses.filter((status) => status.term === term && status.leaderId !== "");
    const leading = current.find(({ nodeId, leaderId }) => nodeId === leaderId);
    if (leading === undefined || current.length * 2 <= this.running.length) return undefined;
    // A member that rejoined after losing its disk has a new id. The last three digits of that id are its original id, which is the key here.
    return this.#nodes.get(Number(leading.nodeId) % 1_000);
  }

  /** The running follower with the lowest id. */
  async follower(): Promise<ClusterNode> {
    const leader = await this.leader();
    const other = this.running.find((node) => node !== leader);
    if (other === undefined) throw new Error("the leader is alone");
    return other;
  }

  /** The local status of every node that responds. */
  async statuses(): Promise<readonly ClusterStatus[]> {
    const asked = await Promise.all(this.running.map((node) => node.status()));
    return asked.filter((status) => status !== null);
  }

  /** Starts a node that joins through the leader. Resolves when it is ready and has its role. */
  async add({ learner = false } = {}): Promise<ClusterNode> {
    const id = this.#nextId;
    this.#nextId += 1;
    const { host, port } = (await this.leader()).http;
    const place = await this.testbed.place(id);
    const flags = ["--join", `http://${host}:${port}`, ...(learner ? ["--learner"] : []), ...this.#flags];
    const node = new ClusterNode(id, place, flags, this.#nodeArgs);
    await node.start();
    this.#nodes.set(id, node);
    await this.waitForRole(id, learner ? ["learner"] : ["voter", "leader"]);
    return node;
  }

  /**
   * Starts an edge, and resolves when it is ready. `members` are the HTTP addresses for `--edge-of`, by default those
   * of all nodes. The edge gets `flags` and the testbed's flags. It does not get the members' flags, because some of
   * those do not apply to an edge.
   */
  async addEdge({
    members = this.nodes.map(({ http }) => http) as readonly Address[],
    flags = [] as readonly string[],
  } = {}): Promise<ClusterNode> {
    const id = this.#nextId;
    this.#nextId += 1;
    const place = await this.testbed.place(id);
    const edge = new ClusterNode(id, place, [...edgeFlags(members), ...flags], this.#nodeArgs);
    this.#edges.push(edge);
    await edge.start();
    return edge;
  }

  /** Removes a member through the API, and waits until it exits. Resolves with its exit code, or null after a signal. */
  async remove(id: number): Promise<number | null> {
    const node = this.node(id);
    // A 404 counts as success, because an earlier attempt may have removed the member and lost its response.
    const isDone = (status: number): boolean => status < 300 || status === 404;
    await this.command(`remove node ${id}`, "DELETE", `/cluster/members/${id}`, isDone);
    this.#nodes.delete(id);
    const stopped = await waitUntil(() => !node.running, CHANGE_TIMEOUT_MS, POLL_MS);
    if (stopped) return node.exitCode();
    await node.kill();
    throw new Error(`node ${id} was removed and went on running`);
  }

  /** Drops a node from the list; the caller has to stop its process. */
  forget(id: number): void {
    this.#nodes.delete(id);
  }

  /** Waits until the leader gives this member one of these roles. */
  async waitForRole(id: number, roles: readonly string[]): Promise<void> {
    const hasRole = async (): Promise<boolean> => {
      const status = await (await this.leader()).status();
      const member = status?.members.find((one) => one.id === String(id));
      return member !== undefined && roles.includes(member.role);
    };
    if (!(await waitUntil(hasRole, CHANGE_TIMEOUT_MS, POLL_MS))) {
      throw new Error(`node ${id} did not become ${roles.join(" or ")}`);
    }
  }

  /** Sends a request that changes the cluster to one running node after another, until `isDone` accepts the status. */
  async command(
    what: string,
    method: "POST" | "DELETE",
    path: string,
    isDone: (status: number) => boolean,
  ): Promise<Answer> {
    const end = performance.now() + CHANGE_TIMEOUT_MS;
    let last = "no node answered";
    for (let at = 0; performance.now() < end; at++) {
      const node = this.running[at % this.running.length];
      if (node === undefined) break;
      const connection = new HttpConnection(node.http);
      try {
        const answer = await connection.ask(method, path);
        if (isDone(answer.status)) return answer;
        last = `node ${node.id} answered ${answer.status} ${answer.body}`;
      } catch (error) {
        last = error instanceof Error ? error.message : String(error);
      } finally {
        connection.close();
      }
      await delay(CHANGE_RETRY_MS);
    }
    throw new Error(`${what}: ${last}`);
  }

  /** Waits until every node is running and has applied all committed entries. After a timeout, it resolves with each node's position. */
  async waitUntilEqual(timeoutMs: number): Promise<string | null> {
    let seen: readonly ClusterStatus[] = [];
    const equal = await waitUntil(
      async () => {
        seen = await this.statuses();
        if (seen.length < this.nodes.length) return false;
        const committed = Math.max(...seen.map((status) => status.commitIndex));
        return seen.every(({ appliedIndex, leaderId }) => appliedIndex === committed && leaderId !== "");
      },
      timeoutMs,
      POLL_MS,
    );
    if (equal) return null;
    const shown = seen.map(
      ({ nodeId, leaderId, term, commitIndex, appliedIndex }) =>
        `node ${nodeId} (leader ${leaderId}, term ${term}) applied ${appliedIndex} of ${commitIndex}`,
    );
    return `after ${timeoutMs} ms, ${seen.length} of ${this.nodes.length} nodes answer: ${shown.join("; ")}`;
  }

  /** Kills all nodes and edges. The caller closes the testbed. */
  async close(): Promise<void> {
    await Promise.all([...this.nodes, ...this.#edges].map((node) => node.kill()));
  }
}
