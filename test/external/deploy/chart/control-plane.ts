/** Kubernetes without machines: the real etcd, API server and controllers, on loopback. Pods are run by kubelet.ts. */
import { type ChildProcess, spawn } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { openSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { run } from "../../../../load/campaigns/compose/engine.js";
import { findProgram } from "../../../../load/lib/paths.js";
import { freePort, isReady, waitUntil } from "../../../../load/lib/support.js";

const PROGRAMS = ["etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm"];
const CONTROLLERS = "statefulset,deployment,replicaset,garbagecollector,pvc-protection,serviceaccount";
const COMMAND_MS_MAX = 400_000;

export class ControlPlane {
  readonly #directory: string;
  readonly #env: Readonly<Record<string, string>>;
  readonly #children: ChildProcess[] = [];
  #url = "";

  constructor(directory: string) {
    this.#directory = directory;
    this.#env = { KUBECONFIG: join(directory, "kubeconfig"), KUBECACHEDIR: join(directory, "cache") };
  }

  async start(): Promise<void> {
    const missing = PROGRAMS.filter((program) => findProgram(program) === null);
    if (missing.length > 0)
      throw new Error(`${missing} not found: conda-forge has them in etcd, kubernetes and kubernetes-helm`);
    const [store, peer, api, proxy] = [
      await freePort(),
      await freePort(),
      await freePort(),
      await freePort(),
    ];
    const token = randomUUID();
    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
    const key = this.#file("accounts.key", String(privateKey.export({ type: "pkcs1", format: "pem" })));
    const config = {
      "current-context": "test",
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      clusters: [
        { name: "test", cluster: { server: `https://127.0.0.1:${api}`, "insecure-skip-tls-verify": true } },
      ],
      users: [{ name: "test", user: { token } }],
    };
    const kubeconfig = this.#file("kubeconfig", JSON.stringify(config));
    this.#spawn("etcd", {
      "data-dir": "etcd",
      "listen-client-urls": `http://127.0.0.1:${store}`,
      "advertise-client-urls": `http://127.0.0.1:${store}`,
      "listen-peer-urls": `http://127.0.0.1:${peer}`,
      "unsafe-no-fsync": true,
    });
    this.#spawn("kube-apiserver", {
      "etcd-servers": `http://127.0.0.1:${store}`,
      "bind-address": "127.0.0.1",
      "advertise-address": "127.0.0.1",
      "endpoint-reconciler-type": "none",
      "secure-port": api,
      "cert-dir": "api",
      "service-cluster-ip-range": "10.96.0.0/24",
      "token-auth-file": this.#file("tokens.csv", `${token},test,test,system:masters\n`),
      "service-account-issuer": "test",
      "service-account-key-file": key,
      "service-account-signing-key-file": key,
    });
    this.#spawn("kubectl", { port: proxy }, "proxy");
    this.#url = `http://127.0.0.1:${proxy}`;
    if (!(await waitUntil(() => isReady(this.#url), COMMAND_MS_MAX, 1_000)))
      throw new Error("the API server has not started");
    const options = { kubeconfig, controllers: CONTROLLERS, "leader-elect": false, "secure-port": 0 };
    this.#spawn("kube-controller-manager", options);
  }

  /** Runs a command line whose `helm` and `kubectl` speak to this cluster. */
  type(command: string): Promise<string> {
    return run("sh", ["-c", command], this.#env, COMMAND_MS_MAX);
  }

  /** Reads from the namespace `default`, or merges `patch` into it. */
  async ask<Answer>(path: string, patch?: object): Promise<Answer> {
    const headers = { "content-type": "application/merge-patch+json" };
    const request = patch && { method: "PATCH", headers, body: JSON.stringify(patch) };
    const answer = await fetch(`${this.#url}/api/v1/namespaces/default/${path}`, request);
    if (!answer.ok) throw new Error(`${path}: ${await answer.text()}`);
    return (await answer.json()) as Answer;
  }

  async stop(): Promise<void> {
    const running = this.#children.filter((child) => child.kill("SIGKILL"));
    await Promise.all(running.map((child) => once(child, "exit")));
  }

  #file(name: string, text: string): string {
    const path = join(this.#directory, name);
    writeFileSync(path, text, { mode: 0o600 });
    return path;
  }

  #spawn(program: string, flags: Readonly<Record<string, unknown>>, ...words: readonly string[]): void {
    const log = openSync(join(this.#directory, `${program}.log`), "w");
    const args = [...words, ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)];
    const env = { ...process.env, ...this.#env };
    this.#children.push(spawn(program, args, { cwd: this.#directory, env, stdio: ["ignore", log, log] }));
  }
}
