/** Manages a Helm release in its own namespace, and runs an operator's commands against it. */
import { exec } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { repositoryRoot } from "../../../../load/lib/paths.ts";
import { waitUntil } from "../../../../load/lib/support.ts";
import { stringify } from "../../../support/yaml.ts";
import { Kubelet } from "./kubelet.ts";

/** The timeout of a command. It exceeds that of `helm --wait`, so that Helm's more helpful error comes first. */
const TIMEOUT_MS = 360_000;
const KUBECTL_EXEC = /kubectl exec (?:-i )?(\S+) --/g;

const quoted = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`;

export class Release {
  readonly kubelet: Kubelet;
  readonly directory: string;
  readonly #namespace: string;
  #values: object = {};

  constructor(namespace: string, options: Pick<Kubelet, "api" | "directory" | "family" | "images">) {
    this.#namespace = namespace;
    this.directory = join(options.directory, namespace);
    this.kubelet = new Kubelet(namespace, { ...options, directory: this.directory });
  }

  async start(): Promise<void> {
    mkdirSync(this.directory);
    for (const name of ["packaging", "dist"])
      symlinkSync(join(repositoryRoot(), name), join(this.directory, name));
    const labels = { "pod-security.kubernetes.io/enforce": "restricted" };
    await this.kubelet.api.call("POST", "namespaces", { metadata: { name: this.#namespace, labels } });
    await this.kubelet.start();
  }

  /** Changes top-level keys of my-values.yaml. `undefined` removes one. */
  set(values: object): void {
    this.#values = { ...this.#values, ...values };
    writeFileSync(join(this.directory, "my-values.yaml"), stringify(this.#values));
  }

  /** Runs command lines, and returns the last one's output. `kubectl exec` is emulated, because it needs a real kubelet. */
  async type(...commands: readonly string[]): Promise<string> {
    const { api, pods } = this.kubelet;
    const options = { cwd: this.directory, env: api.environment(this.#namespace), timeout: TIMEOUT_MS };
    let output = "";
    for (const command of commands) {
      writeFileSync(join(this.directory, "history"), `${new Date().toISOString()} ${command}\n`, {
        flag: "a",
      });
      for (const [, pod = ""] of command.matchAll(KUBECTL_EXEC))
        await this.until(`${pod} runs`, () => pods.get(pod)?.container?.hasExited() === false);
      const line = command
        .replace(KUBECTL_EXEC, (_, pod) => pods.get(pod)!.container!.exec.map(quoted).join(" "))
        .replace(/^npx jangada/, "node dist/jangada.js");
      const { stdout } = await promisify(exec)(line, options).catch((error) => {
        throw new Error(`${command}\n${error.stdout}${error.stderr}`);
      });
      output = stdout.trim();
    }
    return output;
  }

  jangada(pod: number, words: string): Promise<string> {
    return this.type(`kubectl exec jangada-${pod} -- jangada ${words}`);
  }

  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    if (!(await waitUntil(condition, TIMEOUT_MS, 500))) throw new Error(`timed out waiting until ${what}`);
  }

  untilLogged(pod: number, text: string): Promise<void> {
    return this.until(`pod ${pod} logs ${text}`, () => this.kubelet.logOf(`jangada-${pod}`).includes(text));
  }

  untilReady(pod: number): Promise<void> {
    return this.until(`pod ${pod} is ready`, () => this.kubelet.pods.get(`jangada-${pod}`)?.isReady === true);
  }

  /** Returns the uids of those member pods that are ready and not being deleted. */
  serving(...ordinals: readonly number[]): string[] {
    const pods = ordinals.map((ordinal) => this.kubelet.pods.get(`jangada-${ordinal}`));
    return pods.flatMap((one) => (one?.isReady && !one.isDeleted ? [one.pod.metadata.uid] : []));
  }

  async members(): Promise<string[]> {
    const status: { members: { id: string }[] } = JSON.parse(await this.jangada(0, "cluster status --json"));
    return status.members.map(({ id }) => id).sort();
  }

  /** Describes the release for the report of a failed test. */
  async describe(): Promise<string> {
    const logs = [...this.kubelet.pods.keys()].map(
      (pod) => `${pod}:\n${this.kubelet.logOf(pod).slice(-1_500)}`,
    );
    return [await this.type("cat history"), ...this.kubelet.complaints, ...logs].join("\n");
  }
}
