/**
 * Tests the .deb and the manual's systemd commands in fresh Debian installations. The tests need root, debootstrap,
 * systemd-nspawn, lintian, curl and mosquitto's clients.
 *
 * These optional environment variables save time:
 * - `DEB`: a package that is already built.
 * - `DEBIAN_TREE`: a root file system made by `debootstrap --variant=minbase`.
 * - `SYSTEMD_TREE`: the same, plus the packages listed in `WITH_SYSTEMD` below.
 * - `RELEASED_DEBS`: a folder with the packages of earlier releases, under their usual names.
 */
import { cpSync, existsSync, readdirSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { builtCheckout, LAST_RELEASE, RELEASES } from "../../../load/lib/releases.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { commandsIn, commandsOf } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";
import { ADDRESS, Machine, onHost } from "./systemd-machine.ts";

/** The last release that had no .deb. */
const RELEASE_WITHOUT_DEB = "4d5b3ab";
/** The packages of a machine with systemd. libnss-systemd is included because it makes DynamicUser accounts look real. */
const WITH_SYSTEMD = "systemd systemd-sysv libnss-systemd dbus sudo man-db zsh fish";
const DATA = "/var/lib/jangada";
const BACKUPS = "/var/backups/jangada";
const URL = `http://${ADDRESS}:8080`;
const { version } = JSON.parse(readText("package.json"));

const folder = temporaryDirectory("deb");
const { env } = process;
const minimalTree = env["DEBIAN_TREE"] ?? join(folder, "minimal");
const systemdTree = env["SYSTEMD_TREE"] ?? join(folder, "systemd");
let deb = env["DEB"] ?? "";
let machine: Machine;

beforeAll(async () => {
  if (deb === "") {
    await onHost("npm", "run", "release", "--", "--out", folder, "--only", "deb");
    deb = join(folder, readdirSync(folder).find((file) => file.endsWith(".deb")) ?? "");
  }
  if (!existsSync(minimalTree)) await onHost("debootstrap", "--variant=minbase", "bookworm", minimalTree);
  if (!existsSync(systemdTree)) {
    await onHost("cp", "-a", minimalTree, systemdTree);
    const install = `apt-get update && apt-get install --yes --no-install-recommends ${WITH_SYSTEMD}`;
    await onHost("chroot", systemdTree, "sh", "-c", install);
  }
});
afterAll(() => removeDirectory(folder));

/** Returns the package of an earlier release, such as 2.0.0. */
async function releasedDeb(release: string): Promise<string> {
  if (env["RELEASED_DEBS"]) return join(env["RELEASED_DEBS"], `jangada_${release}_amd64.deb`);
  const checkout = join(folder, release);
  await onHost("git", "clone", "--shared", "--no-checkout", ".", checkout);
  await onHost("git", "-C", checkout, "checkout", RELEASES.get(release)!);
  await onHost("npm", "ci", "--prefix", checkout);
  await onHost("npm", "run", "release", "--prefix", checkout, "--", "--out", checkout, "--only", "deb");
  return join(checkout, readdirSync(checkout).find((file) => file.endsWith(".deb")) ?? "");
}

/** Gives the tests of a `describe` block one machine, with the package in /root. They run on it in order. */
function useMachine(tree: string): void {
  beforeAll(async () => {
    machine = await Machine.start(tree);
    cpSync(deb, join(machine.root, "root", basename(deb)));
  });
  afterAll(() => machine?.stop());
}

const type = (command: string): Promise<string> => machine.type(command);

/** Runs the manual's commands with the name of our .deb filled in, and returns what each one printed. */
async function typeAll(commands: readonly string[]): Promise<string[]> {
  expect(commands).not.toEqual([]);
  const printed: string[] = [];
  for (const command of commands)
    printed.push(await type(command.replace(`jangada_${version}_amd64.deb`, basename(deb))));
  return printed;
}

const section = (page: string, title: string): readonly string[] =>
  commandsOf(readText(`docs/${page}.md`), title);
const install = async (): Promise<string> =>
  (await typeAll(section("start/install", "On Debian or Ubuntu").slice(0, 1))).join();
const printedCommands = (text: string): string[] =>
  commandsIn(text.replaceAll("\r", "")).map((command) => command.text);
const curl = (...args: string[]): Promise<string> =>
  machine.inNetwork("curl", "--silent", "--show-error", "--fail", ...args);
const ready = (): Promise<void> =>
  expect.poll(() => curl("http://127.0.0.1:8080/readyz"), { interval: 250 }).toBeDefined();
const property = (name: string): Promise<string> => type(`systemctl show jangada --property ${name} --value`);
const foreignFiles = (): Promise<string> => type(`find ${DATA} ! -user jangada`);
const history = (filter: string): Promise<string> => type(`jangada history '${filter}' --json`);

const backups = async (): Promise<string[]> => (await type(`ls ${BACKUPS}`)).split("\n");

/** Gives the machine a /usr/bin/node, and the program of a built checkout. */
async function copyProgram(checkout: string, to: string): Promise<void> {
  for (const path of ["package.json", "dist/jangada.js", "dist/program", "node_modules/@lmdb"])
    cpSync(join(checkout, path), join(machine.root, to, path), { recursive: true });
  await type("dpkg-deb --extract jangada_*.deb /opt/node");
  // A Node from conda looks for OpenSSL's settings under the builder's home, and exits if it may not read that.
  const node = 'OPENSSL_CONF=/dev/null exec /opt/node/usr/lib/jangada/node/bin/node "$@"';
  writeFileSync(join(machine.root, "usr/bin/node"), `#!/bin/sh\n${node}\n`, { mode: 0o755 });
}

/** Checks that a device's publish reaches a stream through the machine's external address, and that anonymous clients are refused. */
async function expectDeviceServed(admin: string, sensor: string): Promise<void> {
  const publish = (...login: string[]): Promise<string> =>
    machine.inNetwork(
      "mosquitto_pub",
      "-h",
      ADDRESS,
      "-t",
      "house/kitchen",
      "-m",
      "21.5",
      "-q",
      "1",
      ...login,
    );
  await expect(publish()).rejects.toThrow("not authorised");
  await expect(curl(`${URL}/topics`)).rejects.toThrow("401");
  await publish("-u", "sensor", "-P", sensor);
  const stream = `${URL}/topics/house%2Fkitchen/stream?from=earliest`;
  // A stream never ends, so curl times out.
  await expect(curl("--no-buffer", "--max-time", "5", "--user", `admin:${admin}`, stream)).rejects.toThrow(
    "\ndata: 21.5\n",
  );
}

it("the package passes lintian", async () => {
  expect(await onHost("lintian", "--allow-root", "--fail-on", "error,warning", deb)).toBe("");
});

describe("a minimal Debian, without Node, systemd or a network", () => {
  useMachine(minimalTree);
  let said: string;

  it("installs the package with dpkg alone", async () => {
    await type('! command -v node && test -z "$(ls /opt)"');
    said = await type("dpkg --install jangada_*.deb");
    expect(said).toContain("systemd is not running here");
    expect(await type("jangada --version")).toContain(version);
  });

  it("serves a device and a stream with the unit's command, as the unit's user", async () => {
    const unit = await type("cat /lib/systemd/system/jangada.service");
    const [command, variables, user] = ["ExecStart", "Environment", "User"].map(
      (name) => new RegExp(`^${name}=(.*)$`, "m").exec(unit)?.[1],
    );
    await type(
      `setpriv --reuid ${user} --regid ${user} --init-groups env -C / ${variables} ${command} > log 2>&1 &`,
    );
    await ready();
    const [admin = "", sensor = ""] = await typeAll(
      printedCommands(said).map((text) => text.replace("sudo ", "")),
    );
    await expectDeviceServed(admin, sensor);
    expect(await foreignFiles()).toBe("");
  });

  it("has time zones, trusted CAs, TLS and valid defaults", async () => {
    const script = `tls.getCACertificates?.().length ?? tls.rootCertificates.length`;
    expect(Number(await type(`/usr/lib/jangada/node/bin/node -p '${script}'`))).toBeGreaterThan(100);
    const days = JSON.parse(
      await type("jangada series house/kitchen --step 1d --zone Asia/Kathmandu --json"),
    );
    expect(new Date(days.points[0].time).toISOString()).toContain("T18:15:00");
    await type("jangada certs init --names 127.0.0.1");
    // Each default in the settings file must be a valid value.
    await type(
      "sed -E 's/^#([a-z-]+: ([a-z][a-z,]*|[0-9]+[A-Za-z]*))$/\\1/' /etc/jangada.yaml > defaults.yaml",
    );
    expect(await type("cat defaults.yaml")).toContain("\nretention-bytes: auto\n");
    const ports =
      "--config defaults.yaml --host 127.0.0.1 --mqtt-port 0 --http-port 0 --mqtts-port 0 --https-port 8443";
    await type(
      `jangada serve --data-dir other ${ports} --tls-cert certs/server.pem --tls-key certs/server.key > tls.log 2>&1 &`,
    );
    const list = "jangada topics ls --url https://127.0.0.1:8443";
    await expect.poll(() => type(`${list} --ca certs/ca.pem`)).toBeDefined();
    await expect(type(list)).rejects.toThrow("--ca");
    await type(`NODE_EXTRA_CA_CERTS=certs/ca.pem ${list}`);
  });
});

describe("a Debian with systemd", () => {
  useMachine(systemdTree);

  it("accepts a device after the commands that the installer prints, which match the manual", async () => {
    const said = await install();
    expect(said).toContain("Jangada is running.");
    const commands = printedCommands(said.slice(said.indexOf("Jangada is running.")));
    expect(commands).toEqual(section("start/install", "On Debian or Ubuntu").slice(1));
    const [admin = "", sensor = ""] = await typeAll(commands);
    await expectDeviceServed(admin, sensor);
    expect(await type(`stat --format %U /proc/${await property("MainPID")}`)).toBe("jangada");
    expect(await type("systemctl is-enabled jangada")).toBe("enabled");
    expect(
      await type(
        "systemd-analyze verify --man=no jangada.service jangada-backup.service jangada-backup.timer 2>&1",
      ),
    ).toBe("");
  });

  it("shows its state and its log", async () => {
    const [status, log] = await typeAll(section("operations/deploying", "systemd"));
    expect(status).toContain("leader");
    expect(log).toContain('"msg":"ready"');
  });

  it("reports a failed restart or upgrade if the node cannot start, and a successful one only once the node is ready", async () => {
    await type("cp /etc/jangada.yaml good.yaml");
    for (const setting of ["mqtt-port: 1", "retention-age: soon"]) {
      await type(`(cat good.yaml; echo '${setting}') > /etc/jangada.yaml`);
      await expect(type("systemctl restart jangada")).rejects.toThrow("failed");
      expect(await property("ActiveState")).not.toBe("active");
    }
    await expect(type("dpkg --install jangada_*.deb")).rejects.toThrow("NOT RUNNING");
    expect(await type("cp good.yaml /etc/jangada.yaml && dpkg --configure jangada")).toContain("is running.");
    await type("systemctl restart jangada");
    await curl(`${URL}/readyz`);
  });

  it("keeps the timer's newest backups, and restores all data from one with the manual's commands", async () => {
    expect(await type("systemctl is-active jangada-backup.timer")).toBe("active");
    const dropIn = /```ini\n([\s\S]*?)```/.exec(readText("docs/storage/backup.md"))?.[1] ?? "";
    const contents = (): Promise<string[]> => Promise.all([history("house/#"), type("jangada user ls")]);
    const before = await contents();
    await typeAll(section("storage/backup", "The systemd timer"));
    const [first] = await backups();
    await type(
      `cd ${BACKUPS} && for day in 1 2 3 4 5 6 7; do cp -p ${first} jangada-2020-01-0$day""T00-00-00.000Z.backup; done`,
    );
    await type("systemctl start jangada-backup");
    expect(await backups()).toHaveLength(7);
    expect(await type(`stat --format '%U %a' ${BACKUPS}/${first}`)).toBe("jangada 600");
    expect(await type("journalctl -u jangada-backup")).not.toContain("not recorded");

    await type("jangada pub house/kitchen later && jangada user add later");
    const commands = section("storage/backup", "Restoring with the .deb");
    await typeAll(commands.map((command) => command.replace("FILE", first ?? "")));
    expect(await contents()).toEqual(before);
    expect(await foreignFiles()).toBe("");

    const folder = "/etc/systemd/system/jangada-backup.service.d";
    await type(`mkdir ${folder} && install -d -o jangada /mnt/backups/jangada`);
    writeFileSync(join(machine.root, folder, "override.conf"), dropIn);
    await type(`systemctl daemon-reload && systemctl start jangada-backup && rm -r ${folder}`);
    await type("systemctl daemon-reload && jangada backup verify /mnt/backups/jangada/*.backup");
  });

  it("backs up a node whose data is in another directory, with the manual's drop-in", async () => {
    const dropIn = /```ini\n(\[Unit\].*?)```/s.exec(readText("docs/storage/backup.md"))?.[1] ?? "";
    const nodeFolder = "/etc/systemd/system/jangada.service.d";
    const backupFolder = "/etc/systemd/system/jangada-backup.service.d";
    await type(`systemctl stop jangada && mv ${DATA} /srv/jangada && mkdir ${nodeFolder} ${backupFolder}`);
    const moved = "[Service]\nEnvironment=JANGADA_DATA_DIR=/srv/jangada\nReadWritePaths=/srv/jangada\n";
    writeFileSync(join(machine.root, nodeFolder, "override.conf"), moved);
    writeFileSync(join(machine.root, backupFolder, "override.conf"), dropIn);
    const before = await backups();
    await type("systemctl daemon-reload && systemctl start jangada && systemctl start jangada-backup");
    const added = (await backups()).filter((name) => !before.includes(name));
    expect(added).toHaveLength(1);

    await type(`rm ${BACKUPS}/${added[0]}`);
    await type(`systemctl stop jangada && rm -r ${nodeFolder} ${backupFolder} && mv -T /srv/jangada ${DATA}`);
    await type("systemctl daemon-reload && systemctl start jangada");
  });

  it("completes commands in bash, zsh and fish", async () => {
    const bash =
      ". /usr/share/bash-completion/completions/jangada; COMP_LINE='jangada gra' COMP_POINT=11 _jangada jangada gra";
    expect(await type(`bash -c "${bash}; echo \\$COMPREPLY"`)).toBe("grant");
    expect(await type(`fish -c "complete -C 'jangada gra'"`)).toBe("grant");
    const zsh =
      "autoload -U compinit; compinit; compadd() { print $2 }; words=(jangada gra) CURRENT=2 PREFIX=gra; $_comps[jangada]";
    expect(await type(`zsh -c '${zsh}'`)).toBe("grant");
  });

  it("reloads without a restart, and restarts after kill -9 with all acknowledged messages", async () => {
    const before = await property("MainPID");
    await type("systemctl reload jangada");
    await expect.poll(() => type("journalctl -u jangada")).toContain("SIGHUP");
    expect(await property("MainPID")).toBe(before);
    await type(`kill -9 ${before}`);
    await expect.poll(() => property("NRestarts")).toBe("1");
    await ready();
    expect(await history("house/#")).toContain("21.5");
  });

  it("leaves no file owned by root in the data directory, whichever command root runs", async () => {
    await type("jangada backup monday.backup && systemctl stop jangada");
    expect(await type("jangada doctor --check-data || true")).toContain("no damage");
    await expect(type("jangada recover --dry-run")).rejects.toThrow("needs no recovery");
    expect(await foreignFiles()).toBe("");
    for (const flag of ["", `--data-dir ${DATA}/`]) {
      await type(`rm -r ${DATA} && jangada restore monday.backup ${flag}`);
      expect(await foreignFiles()).toBe("");
    }
    const pid = await type("jangada serve > log 2>&1 & echo $!");
    await ready();
    expect(await foreignFiles()).toBe("");
    await type(`kill ${pid}; while [ -e /proc/${pid} ]; do sleep 0.1; done; systemctl start jangada`);
    await ready();
    expect(await history("house/#")).toContain("21.5");
  });

  it("passes the startup check with the certificate and the group of the manual's drop-in", async () => {
    await type("ln -s /usr/share/doc/jangada/docs .");
    const commands = section("security/tls", "systemd").slice(0, -1);
    await typeAll(commands.map((command) => command.replace("npx ", "")));
    await ready();
    const folder = "/etc/systemd/system/jangada.service.d";
    const odd = "[Service]\nEnvironment='NOTE=a $(touch /root/ran) `touch /root/ran` \"b;'\n";
    writeFileSync(join(machine.root, folder, "odd.conf"), odd);
    await type("systemctl daemon-reload && jangada serve --check && test ! -e /root/ran");
    await type("echo damaged > /etc/jangada/server.key");
    await expect(type("jangada serve --check")).rejects.toThrow("/etc/jangada/server.key");
    await type(`rm -r ${folder} && systemctl daemon-reload && systemctl restart jangada`);
    await ready();
  });

  it("keeps data and settings through an upgrade, which restarts the service", async () => {
    await type("echo 'retention-age: 7d' >> /etc/jangada.yaml");
    const [settings, before] = [await type("cat /etc/jangada.yaml"), await property("MainPID")];
    await type(
      "dpkg-deb --raw-extract jangada_*.deb next && sed -i 's/^Version: .*/&+next/' next/DEBIAN/control",
    );
    await type(
      "echo '# new' >> next/usr/share/jangada/jangada.yaml && dpkg-deb -Znone --build next next.deb",
    );
    await type("systemctl disable --now jangada-backup.timer");
    expect(await type("apt install ./next.deb")).not.toContain("user add");
    expect(await type("systemctl is-enabled jangada-backup.timer || true")).toBe("disabled");
    await type("systemctl enable --now jangada-backup.timer");
    expect(await property("MainPID")).not.toBe(before);
    await ready();
    expect(await type("cat /etc/jangada.yaml")).toBe(settings);
    expect(await history("house/#")).toContain("21.5");
  });

  it("keeps data and settings through a removal, and the data through a purge", async () => {
    expect(await type("apt remove --yes jangada")).toContain(`kept in ${DATA}`);
    expect(await property("ActiveState")).toBe("inactive");
    await type("test ! -e /usr/lib/jangada");
    await type("! systemctl is-active jangada-backup.timer");
    await install();
    await ready();
    expect(await type("cat /etc/jangada.yaml")).toContain("retention-age: 7d");
    await type("apt purge --yes jangada && test ! -e /etc/jangada.yaml");
    expect(await type("find /etc/systemd -name 'jangada*'")).toBe("");
    expect(await backups()).toHaveLength(7);
    expect(await install()).toContain("Jangada is running.");
    expect(await history("house/#")).toContain("21.5");
    expect(await type("jangada user ls")).toContain("sensor");
  });

  it("reports that another broker is using the port", async () => {
    await type(`cp -r /usr/lib/jangada/node . && apt purge --yes jangada && rm -r ${DATA}`);
    const pid = await type("node/bin/node -e 'net.createServer().listen(1883)' > /dev/null 2>&1 & echo $!");
    expect(await install()).toContain("NOT RUNNING");
    await type(`kill ${pid}`);
  });
});

describe.each(["", "auto-replace: true"])(
  "a machine whose settings were written before the install %s",
  (more) => {
    useMachine(systemdTree);

    it("becomes a member of a new cluster", async () => {
      const settings = /```yaml\n([\s\S]*?)```/.exec(readText("docs/operations/deploying.md"))?.[1] ?? "";
      writeFileSync(join(machine.root, "etc/jangada.yaml"), settings + more);
      await type("umask 077 && od -An -tx1 -N32 /dev/urandom | tr -d ' \\n' > cluster.secret");
      await typeAll(section("operations/deploying", "A cluster under systemd"));
      expect(await property("StatusText")).toMatch(/^waiting for .*node 2/);
      for (const id of [2, 3]) {
        await machine.inNetwork("ip", "address", "add", `10.0.0.${id}/32`, "dev", "lo");
        const own = `--node-id ${id} --data-dir node-${id} --mqtt-port 0 --http-port 0`;
        await type(`jangada serve --config /etc/jangada.yaml ${own} > log-${id} 2>&1 &`);
      }
      await ready();
      expect(await type("jangada cluster status")).toContain("10.0.0.3:7001");
      await expect.poll(() => property("StatusText")).toBe("running");
    });

    it("fails to restart with a wrong cluster secret", async () => {
      await type("tr 0-9a-f a-f0-9 < cluster.secret > /etc/jangada.secret");
      await expect(type("systemctl restart jangada")).rejects.toThrow("failed");
      expect(await type("journalctl -u jangada")).toContain("no member accepts this node");
      await type("cat cluster.secret > /etc/jangada.secret && systemctl restart jangada");
      await ready();
    });
  },
);

describe("a machine that runs a release without a .deb, installed as its manual described", () => {
  useMachine(systemdTree);
  const COUNT = 500;
  const LOCAL = "http://127.0.0.1:8080";
  const stored = async (): Promise<unknown> =>
    JSON.parse(await curl(`${LOCAL}/topics/old/messages?from=earliest&limit=${COUNT}`)).messages;
  let before: unknown;

  it("stores its data in a directory that only root can read", async () => {
    const oldBuild = await builtCheckout(RELEASE_WITHOUT_DEB);
    await copyProgram(oldBuild, "opt/jangada");
    cpSync(
      join(oldBuild, "docs/recipes/jangada.service"),
      join(machine.root, "etc/systemd/system/jangada.service"),
    );
    await type("echo 'retention-age: 7d' > /etc/jangada.yaml && systemctl enable --now jangada");
    await ready();
    const old = "node /opt/jangada/dist/jangada.js";
    await type(`seq ${COUNT} > lines && ${old} pub old --ndjson --file lines && ${old} pub lamp on --retain`);
    await machine.inNetwork("mosquitto_sub", "-i", "kept", "-c", "-q", "1", "-t", "orders", "-E");
    await type(`${old} pub orders waiting`);
    before = await stored();
    expect(before).toHaveLength(COUNT);
    expect(await type(`readlink ${DATA}`)).toBe("private/jangada");
  });

  it("keeps serving while the package is installed and purged", async () => {
    const pid = await property("MainPID");
    await install();
    await type("apt purge --yes jangada && test -e /etc/jangada.yaml");
    expect(await property("MainPID")).toBe(pid);
    await type("systemctl restart jangada");
    await ready();
    expect(await stored()).toEqual(before);
  });

  it("switches to the package with the printed commands, and keeps its settings, messages, retained values and sessions", async () => {
    // While the unit runs, its dynamic user has the name of the package's account.
    await type("systemctl stop jangada");
    await typeAll(printedCommands(await install()));
    await ready();
    expect(await type(`readlink /proc/${await property("MainPID")}/exe`)).toBe(
      "/usr/lib/jangada/node/bin/node",
    );
    expect(await type("cat /etc/jangada.yaml")).toBe("retention-age: 7d");
    expect(await foreignFiles()).toBe("");
    expect(await stored()).toMatchObject(before as object);
    expect(await machine.inNetwork("mosquitto_sub", "-t", "lamp", "-C", "1", "-W", "30")).toBe("on");
    const resume = ["-i", "kept", "-c", "-q", "1", "-t", "other", "-C", "1", "-W", "30"];
    expect(await machine.inNetwork("mosquitto_sub", ...resume)).toBe("waiting");
    expect(await type("jangada doctor --check-data || true")).toContain("they are sound");
  });
});

describe("a machine with the .deb of the last release", () => {
  useMachine(systemdTree);

  it("is upgraded and rolled back with max-cluster-version, with its data", async () => {
    await type("mv jangada_*.deb new.deb");
    cpSync(await releasedDeb(LAST_RELEASE), join(machine.root, "root/old.deb"));
    await type("dpkg --install old.deb && jangada pub a before");
    await type("echo 'max-cluster-version: 12' >> /etc/jangada.yaml");
    await type("dpkg --install new.deb && jangada pub a during");
    await type("dpkg --install old.deb");
    expect(await type("jangada --version 2>&1")).toContain(LAST_RELEASE);
    expect(await history("a")).toMatch(/before.*during/s);
  });

  it("is upgraded with no other step, and keeps its settings, messages and sessions", async () => {
    await type("sed -i '/^max-cluster-version:/d' /etc/jangada.yaml && cp /etc/jangada.yaml kept.yaml");
    const password = await type("jangada user add admin");
    const mqtt = (program: string, ...options: string[]): Promise<string> =>
      machine.inNetwork(
        program,
        "-h",
        ADDRESS,
        "-u",
        "admin",
        "-P",
        password,
        "-q",
        "1",
        "-t",
        "a",
        ...options,
      );
    await mqtt("mosquitto_sub", "-i", "lamp", "-c", "-E");
    await mqtt("mosquitto_pub", "-m", "queued");
    expect(await type("apt-get install --yes ./new.deb")).toContain("is running.");
    await type("cmp /etc/jangada.yaml kept.yaml");
    expect(await type("jangada --version 2>&1")).toContain(version);
    expect(await mqtt("mosquitto_sub", "-i", "lamp", "-c", "-C", "1", "-W", "30")).toContain("queued");
    const metrics = (): Promise<string> => curl("--user", `admin:${password}`, `${URL}/metrics`);
    await expect.poll(metrics).toMatch(new RegExp(`^jangada_behaviour\\S* ${NEWEST_CLUSTER_VERSION}$`, "m"));
    await mqtt("mosquitto_pub", "-i", "phone", "-m", "after");
    expect(await type("jangada history a --json --publisher")).toMatch(
      /before.*during.*queued.*"admin".*"phone"/s,
    );
  });
});

describe("a Linux without the .deb", () => {
  useMachine(systemdTree);

  it("runs the recipe's unit with a jangada from npm", async () => {
    // Imitate a global npm install: the package, and a link to its entry point, which finds Node on the PATH.
    await copyProgram(".", "usr/local/lib/node_modules/jangada");
    await type("ln -s ../lib/node_modules/jangada/dist/jangada.js /usr/local/bin/jangada");
    cpSync("docs/recipes", join(machine.root, "root/docs/recipes"), { recursive: true });
    await typeAll(section("operations/deploying", "Without the .deb"));
    await ready();
    expect(await type(`jangada cluster status --data-dir ${DATA}`)).toContain("leader");
    expect(await foreignFiles()).toBe("");
  });
});
