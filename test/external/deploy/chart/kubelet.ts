/**
 * Stands in for the kubelet, DNS and kube-proxy: runs each pod as a container with the pod's own command, variables, volumes, limits, hook and
 * probes, reports whether it is ready, and passes the connections of a Service to ready pods. It has no scheduler, so a deleted pod vanishes at
 * once, and its successor waits here until the container has stopped. It needs Linux, where the host can reach containers.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { delay } from "../../../../load/lib/support.js";
import { clear, docker } from "../engine.js";
import type { ControlPlane } from "./control-plane.js";
import type { Container, Pod, Probe, Service, Volume } from "./objects.js";

const SYNC_MS = 500;
const CLIENT_PORTS = [1883, 8080, 8443, 8883];

interface Running {
  readonly pod: Pod;
  readonly container: string;
  ip: string;
  isReady: boolean;
  isDeleted: boolean;
  ended?: Promise<void>;
}

export class Kubelet {
  /** What a real kubelet would have killed a container for, and this one's own failures. */
  readonly complaints: string[] = [];
  /** The address of the one Service that is served. */
  serviceIp = "";
  serviceName = "jangada";
  readonly #api: ControlPlane;
  readonly #name: string;
  readonly #directory: string;
  readonly #pods = new Map<string, Running>();
  readonly #volumes = new Set<string>();
  #services: readonly Service[] = [];
  #listeners: Server[] = [];
  #turn = 0;
  #isStopped = false;
  #loop = Promise.resolve();

  /** `name` is that of its network, and begins those of its containers and volumes. */
  constructor(api: ControlPlane, name: string, directory: string) {
    this.#api = api;
    this.#name = name;
    this.#directory = directory;
  }

  async start(): Promise<void> {
    await docker("network", "create", this.#name);
    const gateway = "{{(index .IPAM.Config 0).Gateway}}";
    this.serviceIp = await docker("network", "inspect", "--format", gateway, this.#name);
    this.#listeners = CLIENT_PORTS.map((port) => this.#proxy(port).listen(port, this.serviceIp));
    this.#loop = (async () => {
      for (; !this.#isStopped; await delay(SYNC_MS)) await this.#sync().catch(this.#complain);
    })();
  }

  /** The containers of pods that exist, by the pods' names. */
  get containers(): ReadonlyMap<string, string> {
    const live = [...this.#pods.values()].filter(({ isDeleted, ip }) => !isDeleted && ip !== "");
    return new Map(live.map(({ pod, container }) => [pod.metadata.name, container]));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loop;
    for (const listener of this.#listeners) listener.close();
    for (const running of this.#pods.values()) running.isDeleted = true;
    await Promise.all([...this.#pods.values()].map(({ ended }) => ended));
    await clear(["volume", "rm", ...this.#volumes], ["network", "rm", this.#name]);
  }

  readonly #complain = (error: unknown): void => void this.complaints.push(String(error));

  async #sync(): Promise<void> {
    this.#services = (await this.#api.ask<{ items: Service[] }>("services")).items;
    const { items } = await this.#api.ask<{ items: Pod[] }>("pods");
    for (const [uid, running] of this.#pods)
      running.isDeleted = !items.some(({ metadata }) => metadata.uid === uid);
    for (const pod of items) {
      const { uid, name } = pod.metadata;
      // A ConfigMap's changes reach a running pod.
      await Promise.all(pod.spec.volumes.map((volume) => this.#project(pod, volume)));
      if (this.#pods.has(uid)) continue;
      const before = [...this.#pods.values()].findLast((other) => other.pod.metadata.name === name);
      const running: Running = {
        pod,
        container: `${this.#name}-${uid}`,
        ip: "",
        isReady: false,
        isDeleted: false,
      };
      running.ended = Promise.resolve(before?.ended)
        .then(() => this.#live(running))
        .catch(this.#complain)
        .finally(() => clear(["rm", "--force", "--volumes", running.container]));
      this.#pods.set(uid, running);
    }
  }

  #folderOf({ metadata }: Pod, { name }: Volume): string {
    return join(this.#directory, metadata.uid, name);
  }

  /** Readable by all, because only root could give the files to the pod's group. */
  async #project(pod: Pod, volume: Volume): Promise<void> {
    const { secret, configMap } = volume;
    const folder = this.#folderOf(pod, volume);
    if (configMap === undefined && (secret === undefined || existsSync(folder))) return;
    const path = secret ? `secrets/${secret.secretName}` : `configmaps/${configMap?.name}`;
    const found = await this.#api.ask<{ data?: Record<string, string> }>(path).catch(() => null);
    if (found === null) return;
    const { data = {} } = found;
    const items = secret?.items ?? Object.keys(data).map((key) => ({ key, path: key }));
    mkdirSync(folder, { recursive: true });
    for (const file of readdirSync(folder)) if (!(file in data)) rmSync(join(folder, file));
    for (const { key, path } of items) {
      const [file, bytes] = [join(folder, path), Buffer.from(data[key]!, secret ? "base64" : "utf8")];
      if (!existsSync(file) || !readFileSync(file).equals(bytes)) writeFileSync(file, bytes, { mode: 0o644 });
    }
  }

  async #sourceOf(pod: Pod, volume: Volume): Promise<string> {
    if (volume.persistentVolumeClaim === undefined) return this.#folderOf(pod, volume);
    const claim = await this.#api.ask<Pod>(
      `persistentvolumeclaims/${volume.persistentVolumeClaim.claimName}`,
    );
    const name = `${this.#name}-${claim.metadata.uid}`;
    this.#volumes.add(name);
    return name;
  }

  async #create({ pod, container }: Running): Promise<void> {
    const { name } = pod.metadata;
    const { subdomain, securityContext, volumes } = pod.spec;
    const [{ image, command = [], env, volumeMounts, resources, securityContext: own }] = pod.spec.containers;
    const flags = [
      `--name=${container}`,
      `--hostname=${name}`,
      `--network=${this.#name}`,
      "--no-healthcheck",
    ];
    flags.push(`--user=${securityContext.runAsUser}:${securityContext.runAsGroup}`);
    flags.push(`--memory=${resources.limits.memory}B`, `--read-only=${own.readOnlyRootFilesystem}`);
    flags.push(`--security-opt=no-new-privileges=${!own.allowPrivilegeEscalation}`);
    flags.push(...own.capabilities.drop.map((capability) => `--cap-drop=${capability}`));
    flags.push(`--add-host=${this.serviceName}.default.svc:${this.serviceIp}`);
    if (
      this.#services.some(
        ({ metadata, spec }) => metadata.name === subdomain && spec.publishNotReadyAddresses,
      )
    )
      flags.push(...["", ".default.svc"].map((end) => `--network-alias=${name}.${subdomain}${end}`));
    // Kubernetes turns $$ into $. The only field that the chart refers to is the pod's name.
    const reduced = (text: string): string => text.replaceAll("$$", () => "$");
    flags.push(...env.map(({ name: variable, value }) => `--env=${variable}=${reduced(value ?? name)}`));
    for (const { name: wanted, mountPath, readOnly } of volumeMounts) {
      const source = await this.#sourceOf(pod, volumes.find((volume) => volume.name === wanted)!);
      flags.push(`--volume=${source}:${mountPath}${readOnly ? ":ro" : ""}`);
    }
    const [program, ...args] = command.map(reduced);
    if (program !== undefined) flags.push(`--entrypoint=${program}`);
    await docker("create", ...flags, image, ...args);
  }

  async #live(running: Running): Promise<void> {
    const { pod, container } = running;
    const [spec] = pod.spec.containers;
    if (running.isDeleted) return;
    await this.#create(running);
    while (!running.isDeleted) {
      await docker("start", container);
      const address = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
      running.ip = await docker("inspect", "--format", address, container);
      let hasExited = false;
      const exit = docker("wait", container).finally(() => {
        hasExited = true;
      });
      await this.#watch(running, spec, () => hasExited || running.isDeleted);
      await this.#report(running, false);
      if (hasExited) await delay(10_000);
      else await this.#terminate(running, exit);
    }
  }

  async #terminate({ pod, container }: Running, exit: Promise<string>): Promise<void> {
    const deadlineMs = performance.now() + pod.spec.terminationGracePeriodSeconds * 1_000;
    await clear(["exec", container, ...pod.spec.containers[0].lifecycle.preStop.exec.command]);
    const seconds = Math.max(2, Math.round((deadlineMs - performance.now()) / 1_000));
    await docker("stop", `-t=${seconds}`, container);
    if ((await exit) === "137") this.#complain(`${pod.metadata.name} outlasted its grace period`);
  }

  async #watch(running: Running, spec: Container, isOver: () => boolean): Promise<void> {
    /** Until `heed` returns true. It gets the number of failures in a row. */
    const repeat = async (probe: Probe, heed: (failures: number) => unknown): Promise<void> => {
      for (let failures = 0, dueMs = 0; !isOver(); await delay(100)) {
        if (performance.now() < dueMs) continue;
        dueMs = performance.now() + probe.periodSeconds * 1_000;
        failures = (await passes(probe, running)) ? 0 : failures + 1;
        if ((await heed(failures)) === true) return;
      }
    };
    const { startupProbe, readinessProbe, livenessProbe } = spec;
    if (startupProbe) await repeat(startupProbe, (failures) => failures === 0);
    await Promise.all([
      repeat(readinessProbe, (failures) =>
        this.#report(
          running,
          failures === 0 || (running.isReady && failures < readinessProbe.failureThreshold),
        ),
      ),
      repeat(livenessProbe, (failures) => {
        if (failures === livenessProbe.failureThreshold)
          this.#complain(`${running.pod.metadata.name} seems dead`);
      }),
    ]);
  }

  async #report(running: Running, isReady: boolean): Promise<void> {
    if (running.isReady === isReady) return;
    running.isReady = isReady;
    const { name, uid } = running.pod.metadata;
    const ready = { type: "Ready", status: isReady ? "True" : "False", lastTransitionTime: new Date() };
    const patch = { metadata: { uid }, status: { phase: "Running", conditions: [ready] } };
    // With the uid, the report on a deleted pod is refused, instead of reaching its successor.
    await this.#api.ask(`pods/${name}/status`, patch).catch(() => undefined);
  }

  #proxy(port: number): Server {
    return createServer({ noDelay: true }, (client) => {
      const service = this.#services.find(({ metadata }) => metadata.name === this.serviceName)?.spec;
      const selector = Object.entries(service?.selector ?? {});
      const ready = [...this.#pods.values()].filter(
        ({ isReady, isDeleted, pod }) =>
          isReady && !isDeleted && selector.every(([key, value]) => pod.metadata.labels[key] === value),
      );
      const target = service?.ports.find((one) => one.port === port)?.targetPort;
      const chosen = ready[this.#turn++ % ready.length];
      if (target === undefined || chosen === undefined) client.destroy();
      else
        pipeline(client, connect({ port: target, host: chosen.ip, noDelay: true }), client, () => undefined);
    });
  }
}

function passes({ exec, httpGet, timeoutSeconds }: Probe, { pod, container, ip }: Running): Promise<boolean> {
  const signal = AbortSignal.timeout(timeoutSeconds * 1_000);
  return new Promise((resolve) => {
    const fail = (): void => resolve(false);
    signal.addEventListener("abort", fail);
    if (exec) docker("exec", container, ...exec.command).then(() => resolve(true), fail);
    if (!httpGet) return;
    const port = pod.spec.containers[0].ports.find(({ name }) => name === httpGet.port)?.containerPort;
    const options = { host: ip, port, path: httpGet.path, agent: false, rejectUnauthorized: false, signal };
    (httpGet.scheme === "HTTPS" ? https : http)
      .get(options, (answer) => resolve(answer.resume().statusCode === 200))
      .on("error", fail);
  });
}
