/** The proxies of docs/recipes, and how to start each with its recipe. */
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readText } from "../../tidy/source.ts";

export interface ProxyKind {
  readonly program: string;
  /** The name of its Debian package, if there is one. */
  readonly debian: string | null;
  /** The recipe's files in docs/recipes. */
  readonly files: readonly string[];
  /** Prepares `directory`, which already contains the recipe, and returns the command line. */
  readonly command: (directory: string) => Command;
}

export interface Command {
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Whether the proxy has child processes. It stops them on SIGTERM, but SIGKILL would orphan them. */
  readonly endsOthers?: boolean;
}

const NGINX_HERE = "daemon off; pid nginx.pid; error_log stderr notice;";

const nginx = (file: string, debian: string): ProxyKind => ({
  program: "nginx",
  debian,
  files: [file],
  command: (directory) => ({
    args: ["-p", directory, "-c", join(directory, file), "-g", NGINX_HERE],
    endsOthers: true,
  }),
});

/** The proxies that serve HTTP. */
export const PROXIES = {
  nginx: nginx("nginx.conf", "nginx"),
  caddy: {
    program: "caddy",
    debian: "caddy",
    files: ["Caddyfile"],
    command: (directory) => ({
      args: ["run", "--config", join(directory, "Caddyfile")],
      env: { XDG_CONFIG_HOME: directory, XDG_DATA_HOME: directory },
    }),
  },
  apache: { program: "apache2", debian: "apache2", files: ["apache.conf"], command: apacheCommand },
  haproxy: {
    program: "haproxy",
    debian: "haproxy",
    files: ["haproxy.cfg"],
    command: (directory) => ({ args: ["-db", "-f", join(directory, "haproxy.cfg")] }),
  },
  traefik: {
    program: "traefik",
    debian: null,
    files: ["traefik.yaml", "traefik-nodes.yaml"],
    command: (directory) => ({ args: [`--configFile=${join(directory, "traefik.yaml")}`] }),
  },
} as const satisfies Record<string, ProxyKind>;

/** nginx as a proxy for plain MQTT, which has a separate recipe. */
export const NGINX_FOR_MQTT = nginx("nginx-mqtt.conf", "libnginx-mod-stream");

export type ProxyName = keyof typeof PROXIES;
export const PROXY_NAMES = Object.keys(PROXIES) as readonly ProxyName[];

/** Copies Debian's configuration into `directory`, and enables the recipe's modules, with the recipe as the only site. */
function apacheCommand(directory: string): Command {
  const home = join(directory, "apache2");
  cpSync("/etc/apache2", home, { recursive: true, verbatimSymlinks: true });
  for (const site of readdirSync(join(home, "sites-enabled"))) rmSync(join(home, "sites-enabled", site));
  writeFileSync(join(home, "ports.conf"), "");
  cpSync(join(directory, "apache.conf"), join(home, "sites-available", "jangada.conf"));
  const env = {
    APACHE_CONFDIR: home,
    APACHE_STATE_DIRECTORY: join(directory, "state"),
    APACHE_RUN_DIR: directory,
    APACHE_LOCK_DIR: directory,
    APACHE_LOG_DIR: directory,
    APACHE_PID_FILE: join(directory, "apache2.pid"),
    APACHE_RUN_USER: "www-data",
    APACHE_RUN_GROUP: "www-data",
  };
  mkdirSync(env.APACHE_STATE_DIRECTORY);
  const enable = (program: string, names: readonly string[]): Buffer =>
    execFileSync(program, ["--quiet", ...names], { env: { ...process.env, ...env } });
  const named = readText("docs/recipes/apache.conf").matchAll(/a2enmod ([a-z0-9_ ]+)/g);
  enable(
    "a2enmod",
    [...named].flatMap(([, modules = ""]) => modules.split(" ")),
  );
  enable("a2ensite", ["jangada"]);
  return { args: ["-d", home, "-f", "apache2.conf", "-D", "FOREGROUND"], env, endsOthers: true };
}
