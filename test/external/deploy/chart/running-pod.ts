/** Runs one pod as a kubelet would: with its volumes, variables, probes, preStop hook and restart policy. */
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import http from "node:http";
import https from "node:https";
import { join } from "node:path";
import { run } from "../../../../load/campaigns/compose/engine.ts";
import { delay } from "../../../../load/lib/support.ts";
import {
  type ContainerOptions,
  ENTRYPOINT,
  type Mount,
  type RunningContainer,
  startContainer,
} from "./container.ts";
import type { Kubelet } from "./kubelet.ts";
import type { Pod, Probe, Variable, Volume } from "./objects.ts";

const RESTART_MS = 10_000;
/** A pod's readiness is backdated by this much, so that the tests do not wait for `minReadySeconds`. */
const BACKDATED_MS = 60_000;

/** Replaces each `$$` with `$`, as Kubernetes does. */
const unescaped = (text: string): string => text.replaceAll("$$", () => "$");

export class RunningPod {
  readonly pod: Pod;
  readonly logFile: string;
  readonly ended: Promise<void>;
  container: RunningContainer | undefined;
  address = "";
  isReady = false;
  isDeleted = false;
  readonly #kubelet: Kubelet;
  readonly #folder: string;

  constructor(kubelet: Kubelet, pod: Pod) {
    this.#kubelet = kubelet;
    this.pod = pod;
    this.#folder = join(kubelet.directory, `${pod.metadata.name}-${pod.metadata.uid}`);
    this.logFile = join(this.#folder, "log");
    mkdirSync(this.#folder);
    writeFileSync(this.logFile, "");
    this.ended = this.#run().catch(kubelet.complain);
  }

  /** Updates the running pod's volumes after a ConfigMap has changed. */
  refresh(configMaps: ReadonlyMap<string, Readonly<Record<string, string>>>): void {
    for (const { name, configMap } of this.pod.spec.volumes) {
      const data = configMap && configMaps.get(configMap.name);
      if (data) this.#writeVolume(name, data);
    }
  }

  async #run(): Promise<void> {
    const { network } = this.#kubelet.api;
    const { name, address } = await network.attach(this.#kubelet.family);
    this.address = address;
    this.#kubelet.writeHosts();
    try {
      await this.#supervise(await this.#containerOptions(name));
    } finally {
      this.address = "";
      await network.detach(name);
    }
  }

  async #supervise(options: ContainerOptions): Promise<void> {
    while (!this.isDeleted) {
      const container = await startContainer(options);
      this.container = container;
      await this.#report("Running", false);
      await this.#probe(container);
      if (!container.hasExited()) await this.#terminate(container);
      if (this.pod.spec.restartPolicy === "Never")
        return this.#report((await container.exited) === 0 ? "Succeeded" : "Failed", false);
      await this.#report("Running", false);
      const dueMs = performance.now() + RESTART_MS;
      while (!this.isDeleted && performance.now() < dueMs) await delay(100);
    }
  }

  async #containerOptions(networkNamespace: string): Promise<ContainerOptions> {
    const { api, images, directory } = this.#kubelet;
    const { containers, securityContext, volumes } = this.pod.spec;
    const [{ image, command = ENTRYPOINT, args = [], env: variables = [], volumeMounts }] = containers;
    const mounts: Mount[] = ["hosts", "nsswitch.conf"].map((file) => ({
      source: join(directory, file),
      target: `/etc/${file}`,
      readOnly: true,
    }));
    for (const { name, mountPath, readOnly } of volumeMounts) {
      const source = await this.#prepare(volumes.find((volume) => volume.name === name)!);
      mounts.push({ source, target: mountPath, readOnly });
    }
    const env: Record<string, string> = {
      KUBERNETES_SERVICE_HOST: "kubernetes.default.svc",
      KUBERNETES_SERVICE_PORT: String(api.port),
    };
    for (const variable of variables) env[variable.name] = await this.#valueOf(variable);
    return {
      checkout: images[image]!,
      hostname: this.pod.metadata.name,
      networkNamespace,
      user: securityContext.runAsUser,
      group: securityContext.runAsGroup,
      env,
      mounts,
      command: [...command, ...args].map(unescaped),
      logFile: this.logFile,
    };
  }

  async #valueOf({ value = "", valueFrom: { fieldRef, secretKeyRef } = {} }: Variable): Promise<string> {
    if (secretKeyRef) return (await this.#kubelet.secret(secretKeyRef.name))[secretKeyRef.key]!;
    const fields = { "metadata.name": this.pod.metadata.name, "status.podIPs": this.address };
    return fieldRef ? fields[fieldRef.fieldPath] : unescaped(value);
  }

  /** Returns the folder of a volume. */
  async #prepare({ name, secret, persistentVolumeClaim, projected }: Volume): Promise<string> {
    const kubelet = this.#kubelet;
    if (persistentVolumeClaim) {
      const claim = await kubelet.call<Pod>(
        "GET",
        `persistentvolumeclaims/${persistentVolumeClaim.claimName}`,
      );
      return this.#makeFolder(join(kubelet.directory, claim.metadata.uid));
    }
    if (projected) {
      const path = `serviceaccounts/${this.pod.spec.serviceAccountName}/token`;
      const { status } = await kubelet.call<{ status: { token: string } }>("POST", path, {});
      this.#writeVolume(name, { token: status.token, "ca.crt": kubelet.api.certificate().cert });
    }
    if (secret) {
      const data = await kubelet.secret(secret.secretName).catch((error): Record<string, string> => {
        if (!secret.optional) throw error;
        return {};
      });
      const items = secret.items?.filter(({ key }) => key in data).map(({ key, path }) => [path, data[key]]);
      this.#writeVolume(name, items ? Object.fromEntries(items) : data);
    }
    return this.#makeFolder(join(this.#folder, name));
  }

  #makeFolder(path: string): string {
    if (mkdirSync(path, { recursive: true }) === undefined) return path;
    chownSync(path, 0, this.pod.spec.securityContext.fsGroup);
    chmodSync(path, 0o2770);
    return path;
  }

  #writeVolume(name: string, files: Readonly<Record<string, string>>): void {
    const folder = this.#makeFolder(join(this.#folder, name));
    for (const [file, text] of Object.entries(files)) {
      const path = join(folder, file);
      if (existsSync(path) && readFileSync(path, "utf8") === text) continue;
      writeFileSync(`${path}.new`, text, { mode: 0o440 });
      renameSync(`${path}.new`, path);
    }
    for (const file of readdirSync(folder)) if (!(file in files)) rmSync(join(folder, file));
  }

  async #terminate(container: RunningContainer): Promise<void> {
    const { containers, terminationGracePeriodSeconds: seconds } = this.pod.spec;
    const timer = setTimeout(() => {
      this.#kubelet.complain(`${this.pod.metadata.name} outlasted its grace period`);
      container.kill("SIGKILL");
    }, seconds * 1_000);
    const preStop = containers[0].lifecycle?.preStop.exec.command;
    if (preStop) await succeeds(container, preStop, seconds);
    container.kill("SIGTERM");
    await container.exited;
    clearTimeout(timer);
  }

  /** Runs the probes until the container exits or the pod is deleted. */
  async #probe(container: RunningContainer): Promise<void> {
    /** Repeats a probe until `onResult`, which gets the number of consecutive failures, returns true. */
    const repeat = async (
      probe: Probe | undefined,
      onResult: (failures: number) => unknown,
    ): Promise<void> => {
      for (let failures = 0, dueMs = 0; !container.hasExited() && !this.isDeleted; await delay(100)) {
        if (performance.now() < dueMs) continue;
        dueMs = performance.now() + (probe?.periodSeconds ?? 1) * 1_000;
        failures = probe === undefined || (await this.#passes(probe, container)) ? 0 : failures + 1;
        if ((await onResult(failures)) === true) return;
      }
    };
    const [{ startupProbe, readinessProbe, livenessProbe }] = this.pod.spec.containers;
    await repeat(startupProbe, (failures) => failures === 0);
    await Promise.all([
      repeat(readinessProbe, async (failures) => {
        if (failures === (this.isReady ? readinessProbe?.failureThreshold : 0))
          await this.#report("Running", !this.isReady);
      }),
      repeat(livenessProbe, (failures) => {
        if (failures === livenessProbe?.failureThreshold)
          this.#kubelet.complain(`${this.pod.metadata.name} seems dead`);
      }),
    ]);
  }

  #passes({ exec, httpGet, timeoutSeconds }: Probe, container: RunningContainer): Promise<boolean> {
    if (!httpGet) return succeeds(container, exec!.command, timeoutSeconds);
    const port = this.pod.spec.containers[0].ports.find(({ name }) => name === httpGet.port)?.containerPort;
    const signal = AbortSignal.timeout(timeoutSeconds * 1_000);
    const options = {
      host: this.address,
      port,
      path: httpGet.path,
      agent: false,
      rejectUnauthorized: false,
      signal,
    };
    return new Promise((resolve) => {
      (httpGet.scheme === "HTTPS" ? https : http)
        .get(options, (response) => resolve(response.resume().statusCode === 200))
        .on("error", () => resolve(false));
    });
  }

  async #report(phase: string, isReady: boolean): Promise<void> {
    this.isReady = isReady;
    const lastTransitionTime = new Date(Date.now() - BACKDATED_MS);
    const conditions = [{ type: "Ready", status: isReady ? "True" : "False", lastTransitionTime }];
    const status = { phase, conditions, podIP: this.address, podIPs: [{ ip: this.address }] };
    await this.#kubelet.call("PATCH", `pods/${this.pod.metadata.name}/status`, { status });
  }
}

function succeeds({ exec }: RunningContainer, command: readonly string[], seconds: number): Promise<boolean> {
  const [program = "", ...args] = [...exec, ...command.map(unescaped)];
  return run(program, args, {}, seconds * 1_000).then(
    () => true,
    () => false,
  );
}
