/**
 * The names that a node answers to. A stranger can point a name of its own at this machine (DNS rebinding): a browser then takes the node
 * for that page's server, and only the `Host` that it sends tells. An address cannot be pointed elsewhere, and `localhost` is always here,
 * as is the machine's own name, which its hosts file has.
 */
import { isIP } from "node:net";
import { limits } from "../../limits.js";
import { type CertificatePair, isCertified } from "../../security/certificate-files.js";
import type { ServedCertificate } from "../../security/served-certificate.js";
import { Patterns } from "./patterns.js";

/** Names of the loopback address in common hosts files. */
const LOOPBACK_NAMES = ["localhost", "localhost.localdomain", "ip6-localhost", "ip6-loopback"];

/** Only web origins name a host; the origins of apps (`capacitor://localhost`) do not. */
const WEB_ORIGIN = /^https?:\/\/(.*)$/;

/** `[::1]:8080` is `::1`, `Broker.example.:8080` is `broker.example`. */
function nameIn(host: string): string {
  const name = host
    .replace(/:[\d*]*$/, "")
    .replace(/\.$/, "")
    .toLowerCase();
  return name.startsWith("[") && name.endsWith("]") ? name.slice(1, -1) : name;
}

export class HostNames {
  readonly #names: Patterns;
  readonly #any: boolean;
  readonly #certificate: ServedCertificate | undefined;
  #pair: CertificatePair | undefined;
  /** Caches accepted `Host` values. */
  readonly #right = new Set<string>();

  /**
   * Accepts the configured names, the hosts of allowed origins, the machine's name and the names in the current
   * certificate. A `*` in either list accepts every name.
   */
  constructor(
    names: readonly string[],
    origins: readonly string[],
    machineName: string,
    certificate?: ServedCertificate,
  ) {
    this.#certificate = certificate;
    this.#any = names.includes("*") || origins.includes("*");
    const hosts = this.#any
      ? []
      : [...names, ...origins.flatMap((origin) => WEB_ORIGIN.exec(origin)?.[1] ?? [])];
    this.#names = new Patterns([...LOOPBACK_NAMES, machineName, ...hosts].map(nameIn));
  }

  /** Whether a request with this `Host` header is for this node. No browser leaves it out or empty; health checkers do. */
  has(host: string | undefined): boolean {
    const pair = this.#certificate?.pair();
    if (pair !== this.#pair) this.#right.clear();
    this.#pair = pair;
    if (this.#any || host === undefined || host === "" || this.#right.has(host)) return true;
    const name = nameIn(host);
    const isRight = isIP(name) !== 0 || name.endsWith(".localhost") || this.#names.has(name);
    if (!isRight && !(pair !== undefined && isCertified(pair, name))) return false;
    if (this.#right.size >= limits.hostsRememberedMax) this.#right.clear();
    this.#right.add(host);
    return true;
  }
}
