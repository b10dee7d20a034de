/** Stands in for the scheduler, the kubelets, DNS and kube-proxy in one namespace. It needs Linux and root. */
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import https from "node:https";
import { type AddressInfo, connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { delay } from "../../../../load/lib/support.ts";
import type { ControlPlane } from "./control-plane.ts";
import type { IpFamily } from "./network.ts";
import type { ConfigMap, Pod, Service } from "./objects.ts";
import { RunningPod } from "./running-pod.ts";

const SYNC_MS = 700;
const CLIENT_PORTS = [1883, 8080, 8443, 8883];
const HOSTS_BYTES = 4_096;

export class Kubelet {
  /** The failures for which a real kubelet would have killed a container, and this mock's own errors. */
  readonly complaints: string[] = [];
  /** The pods that were scheduled and still exist, by name. */
  readonly pods = new Map<string, RunningPod>();
  /** The names of pods that no machine accepts. */
  readonly unschedulable = new Set<string>();
  /** How many pods with a required anti-affinity can run. */
  machines = 5;
  /** The address of the Service `jangada`. */
  serviceIp = "";
  /** The name of the Service whose pods receive the connections to `serviceIp`. */
  serviceName = "jangada";
  readonly api: ControlPlane;
  readonly directory: string;
  readonly family: IpFamily;
  /** The built checkout for each image. */
  readonly images: Readonly<Record<string, string>>;
  readonly #namespace: string;
  readonly #listeners: Server[] = [];
  #services: readonly Service[] = [];
  #turn = 0;
  #isStopped = false;
  #loop = Promise.resolve();

  constructor(namespace: string, options: Pick<Kubelet, "api" | "directory" | "family" | "images">) {
    this.#namespace = namespace;
    this.api = options.api;
    this.directory = options.directory;
    this.family = options.family;
    this.images = options.images;
  }

  async start(): Promise<void> {
    writeFileSync(join(this.directory, "hosts"), "");
    writeFileSync(join(this.directory, "nsswitch.conf"), "hosts: files\n");
    this.serviceIp = await this.api.network.addHostAddress(this.family);
    for (const port of CLIENT_PORTS) await this.#listen(this.#proxy(port), port, this.serviceIp);
    await this.#listen(this.api.proxy(), this.api.port, this.serviceIp);
    // This server gives pod logs to the API server, which requests /containerLogs/NAMESPACE/POD/CONTAINER.
    const logs = https.createServer(this.api.certificate(), ({ url = "" }, response) =>
      response.end(this.logOf(url.split("/")[3]!)),
    );
    const status = {
      addresses: [{ type: "InternalIP", address: "127.0.0.1" }],
      daemonEndpoints: { kubeletEndpoint: { Port: await this.#listen(logs, 0, "127.0.0.1") } },
    };
    await this.api.call("POST", "nodes", { metadata: { name: this.#namespace }, status });
    this.#loop = (async () => {
      for (; !this.#isStopped; await delay(SYNC_MS)) await this.#sync().catch(this.complain);
    })();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loop;
    for (const listener of this.#listeners) listener.close();
    for (const running of this.pods.values()) {
      running.isDeleted = true;
      running.container?.kill("SIGKILL");
    }
    await Promise.all([...this.pods.values()].map(({ ended }) => ended));
  }

  readonly complain = (error: unknown): void => void this.complaints.push(String(error));

  /** Calls the core API in this namespace. */
  call<Result>(method: string, path: string, body?: object): Promise<Result> {
    return this.api.call(method, `namespaces/${this.#namespace}/${path}`, body);
  }

  async secret(name: string): Promise<Record<string, string>> {
    const { data = {} } = await this.call<ConfigMap>("GET", `secrets/${name}`);
    return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, atob(value)]));
  }

  logOf(name: string): string {
    const running = this.pods.get(name);
    return running ? readFileSync(running.logFile, "utf8") : "";
  }

  /** Overwrites the pods' /etc/hosts in place, so that no pod finds it empty. */
  writeHosts(): void {
    const domain = `${this.#namespace}.svc`;
    const lines = ["127.0.0.1 localhost", `${this.serviceIp} jangada.${domain} kubernetes.default.svc`];
    for (const [name, { address, isReady, pod }] of this.pods) {
      const service = this.#services.find(({ metadata }) => metadata.name === pod.spec.subdomain);
      const host = `${name}.${pod.spec.subdomain}`;
      if (address && service && (isReady || service.spec.publishNotReadyAddresses))
        lines.push(`${address} ${host} ${host}.${domain}`);
    }
    writeFileSync(join(this.directory, "hosts"), lines.join("\n").padEnd(HOSTS_BYTES, "\n"), { flag: "r+" });
  }

  async #listen(server: Server, port: number, host: string): Promise<number> {
    this.#listeners.push(server);
    await once(server.listen(port, host), "listening");
    return (server.address() as AddressInfo).port;
  }

  async #list<Item>(kind: string): Promise<readonly Item[]> {
    return (await this.call<{ items: Item[] }>("GET", kind)).items;
  }

  async #sync(): Promise<void> {
    const pods = await this.#list<Pod>("pods");
    this.#services = await this.#list<Service>("services");
    const configMaps = new Map(
      (await this.#list<ConfigMap>("configmaps")).map(({ metadata, data = {} }) => [metadata.name, data]),
    );
    for (const [name, { pod }] of this.pods)
      if (!pods.some(({ metadata }) => metadata.uid === pod.metadata.uid)) this.pods.delete(name);
    for (const pod of pods) {
      const running = this.pods.get(pod.metadata.name) ?? (await this.#schedule(pod));
      running?.refresh(configMaps);
      if (running && pod.metadata.deletionTimestamp && !running.isDeleted) void this.#delete(running);
    }
    this.writeHosts();
  }

  async #schedule(pod: Pod): Promise<RunningPod | undefined> {
    const { name, uid } = pod.metadata;
    const needsMachine = ({ spec }: Pod): boolean =>
      spec.affinity?.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution !== undefined;
    const taken = [...this.pods.values()].filter((other) => needsMachine(other.pod)).length;
    if (this.unschedulable.has(name) || (needsMachine(pod) && taken >= this.machines)) return undefined;
    try {
      for (const { persistentVolumeClaim: source } of pod.spec.volumes) {
        const claim = source && (await this.call<Pod>("GET", `persistentvolumeclaims/${source.claimName}`));
        if (claim?.metadata.deletionTimestamp) return undefined;
      }
      await this.call("POST", `pods/${name}/binding`, {
        metadata: { name, uid },
        target: { name: this.#namespace },
      });
    } catch {
      // Scheduling failed, because the pod's volume claim is still missing or the pod was deleted meanwhile.
      return undefined;
    }
    const running = new RunningPod(this, pod);
    this.pods.set(name, running);
    return running;
  }

  async #delete(running: RunningPod): Promise<void> {
    const { name, uid } = running.pod.metadata;
    running.isDeleted = true;
    await running.ended;
    // Ignore a failure, because the API server may already have removed the finished pod.
    await this.call("DELETE", `pods/${name}`, { gracePeriodSeconds: 0, preconditions: { uid } }).catch(
      () => undefined,
    );
  }

  #proxy(port: number): Server {
    return createServer({ noDelay: true }, (client) => {
      const service = this.#services.find(({ metadata }) => metadata.name === this.serviceName)?.spec;
      const selector = Object.entries(service?.selector ?? {});
      const ready = [...this.pods.values()].filter(
        ({ isReady, isDeleted, pod }) =>
          isReady && !isDeleted && selector.every(([key, value]) => pod.metadata.labels[key] === value),
      );
      const target = service?.ports.find((one) => one.port === port)?.targetPort;
      const chosen = ready[this.#turn++ % ready.length];
      if (target === undefined || chosen === undefined) client.destroy();
      else
        pipeline(
          client,
          connect({ port: target, host: chosen.address, noDelay: true }),
          client,
          () => undefined,
        );
    });
  }
}
