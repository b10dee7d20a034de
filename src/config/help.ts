/** Generates `jangada serve --help` and docs/configuration.md from the table of settings. Pure. */
import type { SettingKey } from "./serve-config.js";
import { CONFIG_FILE, SETTINGS, settingKeys, variableOf } from "./settings.js";

interface Row {
  /** `--mqtt-port PORT` */
  readonly flag: string;
  readonly variable: string;
  readonly fileKey: string;
  readonly defaultText: string;
  readonly expected: string;
  readonly help: string;
}

function rowOf<Key extends SettingKey>(key: Key): Row {
  const { name, kind, defaultValue, help } = SETTINGS[key];
  const isTurnedOff = defaultValue === true && key !== "singleNode";
  const flag =
    kind.placeholder === "" ? `--${isTurnedOff ? "[no-]" : ""}${name}` : `--${name} ${kind.placeholder}`;
  return {
    flag,
    variable: variableOf(name),
    fileKey: name,
    defaultText: kind.format(defaultValue),
    expected: kind.expected,
    help,
  };
}

const configRow: Row = {
  flag: `--${CONFIG_FILE.name} ${CONFIG_FILE.placeholder}`,
  variable: variableOf(CONFIG_FILE.name),
  fileKey: "",
  defaultText: "none",
  expected: "a path",
  help: CONFIG_FILE.help,
};

function rows(): Row[] {
  return [configRow, ...settingKeys().map(rowOf)];
}

const FLAG_COLUMN = 34;

/** The flags of `jangada serve`, two lines each where the flag is long. */
export function settingsHelp(): string {
  return rows()
    .map(({ flag, help, defaultText }) => {
      const head = `  ${flag}`;
      const gap =
        head.length < FLAG_COLUMN ? head.padEnd(FLAG_COLUMN) : `${head}\n${" ".repeat(FLAG_COLUMN)}`;
      return `${gap}${help} (${defaultText})`;
    })
    .join("\n");
}

const PREAMBLE = `# Configuration

Generated from the table in src/config/settings.ts; a test compares.

Every setting of \`jangada serve\` is a flag, an environment variable and a key in the file that \`--config\` names (YAML or
JSON). A flag beats a variable, a variable beats the file. An empty variable counts as not set. Switches take no value on
the command line; \`--no-\` before one (\`JANGADA_NO_\`, \`no-\`) turns it off. Sizes are bytes, or carry a unit: \`64MiB\` (1024s), \`64MB\`
(1000s). Times are milliseconds, or carry a unit: \`90s\`, \`24h\`, \`7d\`.

What is unknown or wrong ends the program with exit code 2 and one line that says which setting, where it was written and
why. That goes for \`JANGADA_\` variables too, except those that the client commands read: \`JANGADA_URL\`, \`JANGADA_MQTT_URL\`,
\`JANGADA_USER\`, \`JANGADA_PASSWORD\`, \`JANGADA_TOKEN\`, \`JANGADA_CA\`, \`JANGADA_CERT\` and \`JANGADA_CERT_KEY\`.
What Kubernetes says of a Service called \`jangada\` or \`jangada-mqtt\` (\`JANGADA_SERVICE_HOST\`, \`JANGADA_MQTT_PORT=tcp://...\`) is no
setting either and is passed over.
`;

const AFTER_TABLE = `
## TLS files

Certificates and keys are PEM or DER, RSA or EC. One PEM file may hold the key and the chain in any order. PKCS#12 and a key with a
passphrase are refused with the command that converts them. The client CA's file needs the root certificate.

The node compares the files twice a second and uses changed ones for new connections. Files that cannot be used, or an expired certificate
in place of a valid one, are logged once and change nothing. TLS sessions can be resumed on the same node for up to a day, and not after a
restart or a change of the files. Open connections keep their login when the client CA changes; \`jangada user block\` ends them.

## PROXY protocol

On all four ports, a connection from an address in \`--proxy-protocol-from\` may begin with a PROXY header, before TLS. The address in it is then
used in \`/clients\`, in the log and for the throttle on wrong passwords. The header is optional, so probes and local commands still work. Name only
balancers that always send it: through any other, a client could send its own.

## Behind a reverse proxy

A web page can have its own name point at your machine, and its browser then sends it whatever a node answers. So a node on a loopback
address (the default) answers HTTP only where \`Host\` is an address, \`localhost\`, the machine's own name, or a name that you have given; all
else gets 421 \`misdirected_request\`. Containers that reach it as \`host.docker.internal\` need \`--http-hosts host.docker.internal\`.

Whether a proxy on the same machine needs a setting depends on the \`Host\` that it sends on:

- nginx and Apache send what stands in \`proxy_pass\` or \`ProxyPass\`: an address needs nothing. The name of an \`upstream\` block does.
- Caddy, Traefik and HAProxy, and nginx with \`proxy_set_header Host $host\`, send the name that the browser asked for: give it with
  \`--http-hosts broker.example\`.
- Many proxies decode paths. Put the topic in the query there: \`/topic/messages?topic=room/1\` is \`/topics/room%2F1/messages\`, and so for all
  that a topic has. A topic that begins or ends with a slash is safe only so.
- Where web pages publish through the proxy, \`--cors-origins https://broker.example\` lets them, and its name need not be given again.

A node that listens elsewhere (\`--host 0.0.0.0\`) answers to any name, unless \`--http-hosts\` is given.
`;

function cell(text: string): string {
  return text.replaceAll("|", "\\|");
}

/** The text of docs/configuration.md. */
export function configurationPage(): string {
  const table = rows().map(({ flag, variable, fileKey, defaultText, expected, help }) =>
    [
      `\`${cell(flag)}\``,
      `\`${variable}\``,
      fileKey === "" ? "" : `\`${fileKey}\``,
      `\`${cell(defaultText)}\``,
      cell(expected),
      cell(help),
    ].join(" | "),
  );
  return [
    PREAMBLE,
    "| flag | variable | key in the file | default | must be | what it does |",
    "| --- | --- | --- | --- | --- | --- |",
    ...table.map((line) => `| ${line} |`),
    AFTER_TABLE,
  ].join("\n");
}
