/** Runs the real etcd, Kubernetes API server and controllers on loopback, without worker machines. kubelet.ts runs the pods. */
import { type ChildProcess, spawn } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { existsSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { findProgram } from "../../../../load/lib/paths.ts";
import { freePort, isReady, waitUntil } from "../../../../load/lib/support.ts";
import { Network } from "./network.ts";

const PROGRAMS = ["etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm", "bwrap", "ip"];
const CONTROLLERS = "statefulset,deployment,replicaset,job,garbagecollector,pvc-protection,serviceaccount";
const START_MS_MAX = 180_000;

export class ControlPlane {
  readonly network = new Network();
  /** The port of the API server. */
  port = 0;
  readonly #directory: string;
  readonly #token = randomUUID();
  readonly #children: ChildProcess[] = [];
  #url = "";

  constructor(directory: string) {
    this.#directory = directory;
  }

  async start(): Promise<void> {
    const missing = PROGRAMS.filter((program) => findProgram(program) === null);
    if (missing.length > 0) throw new Error(`${missing} not found: .ci/release kubernetes installs them`);
    await this.network.start();
    const store = await freePort();
    const peer = await freePort();
    const proxy = await freePort();
    this.port = await freePort();
    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
    const key = this.#file("accounts.key", String(privateKey.export({ type: "pkcs1", format: "pem" })));
    const kubeconfig = this.#kubeconfig("default");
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
      "secure-port": this.port,
      "authorization-mode": "RBAC",
      "cert-dir": "api",
      "service-cluster-ip-range": "10.96.0.0/24",
      "token-auth-file": this.#file("tokens.csv", `${this.#token},test,test,system:masters\n`),
      "service-account-issuer": "test",
      "service-account-key-file": key,
      "service-account-signing-key-file": key,
    });
    this.#spawn("kubectl", { port: proxy }, "proxy");
    this.#url = `http://127.0.0.1:${proxy}`;
    if (!(await waitUntil(() => isReady(this.#url), START_MS_MAX, 1_000)))
      throw new Error("the API server has not started");
    const options = { kubeconfig, controllers: CONTROLLERS, "leader-elect": false, "secure-port": 0 };
    this.#spawn("kube-controller-manager", options);
  }

  /** Returns the environment in which `helm` and `kubectl` use a namespace of this cluster, and no other cluster. */
  environment(namespace: string): NodeJS.ProcessEnv {
    return { PATH: process.env["PATH"], HOME: this.#directory, KUBECONFIG: this.#kubeconfig(namespace) };
  }

  /** Calls the core API. */
  async call<Result>(method: string, path: string, body?: object): Promise<Result> {
    const headers = {
      "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
    };
    const response = await fetch(`${this.#url}/api/v1/${path}`, {
      method,
      headers,
      body: JSON.stringify(body),
    });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return (await response.json()) as Result;
  }

  /** Returns the API server's certificate, which includes that of its CA. */
  certificate(): { readonly cert: string; readonly key: string } {
    const read = (name: string): string => readFileSync(join(this.#directory, "api", name), "utf8");
    return { cert: read("apiserver.crt"), key: read("apiserver.key") };
  }

  /** Returns a server that passes the connections of pods to the API server. */
  proxy(): Server {
    return createServer((client) =>
      pipeline(client, connect(this.port, "127.0.0.1"), client, () => undefined),
    );
  }

  async stop(): Promise<void> {
    const running = this.#children.filter((child) => child.kill("SIGKILL"));
    await Promise.all(running.map((child) => once(child, "exit")));
    await this.network.stop();
  }

  #kubeconfig(namespace: string): string {
    const cluster = { server: `https://127.0.0.1:${this.port}`, "insecure-skip-tls-verify": true };
    const config = {
      "current-context": "test",
      contexts: [{ name: "test", context: { cluster: "test", user: "test", namespace } }],
      clusters: [{ name: "test", cluster }],
      users: [{ name: "test", user: { token: this.#token } }],
    };
    return this.#file(`${namespace}.kubeconfig`, JSON.stringify(config));
  }

  #file(name: string, text: string): string {
    const path = join(this.#directory, name);
    if (!existsSync(path)) writeFileSync(path, text, { mode: 0o600 });
    return path;
  }

  #spawn(program: string, flags: Readonly<Record<string, unknown>>, ...words: readonly string[]): void {
    const log = openSync(join(this.#directory, `${program}.log`), "w");
    const args = [...words, ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)];
    const env = this.environment("default");
    this.#children.push(spawn(program, args, { cwd: this.#directory, env, stdio: ["ignore", log, log] }));
  }
}
