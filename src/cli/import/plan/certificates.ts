/**
 * Plans the import of a listener that requires client certificates. A node accepts a certificate or a password,
 * and cannot require both, so any password user makes it more open than that listener.
 */
import type { ConfLine, Section } from "../conf/line.ts";
import type { Conf } from "../conf/read-conf.ts";
import type { Draft } from "./draft.ts";
import type { Listener } from "./listeners.ts";
import { authoritiesOfLine } from "./tls-files.ts";

/** What decides, besides the certificate, whether a client of a listener gets in. */
export interface OtherChecks {
  /** Whether the listener also checks passwords, with a file or a plugin. */
  readonly needsPassword: boolean;
  readonly allowsAnonymous: boolean;
  /** Whether the import creates users with passwords, for any listener. */
  readonly importsPasswords: boolean;
  readonly hasAcl: boolean;
}

/** Returns the line that makes the certificate the client's user, whose password mosquitto then ignores. */
export function identityLineOf(section: Section): ConfLine | undefined {
  const lines = [section.get("use_identity_as_username"), section.get("use_subject_as_username")];
  return lines.find((line) => line?.isTrue);
}

export function planClientCertificates(
  conf: Conf,
  listener: Listener,
  checks: OtherChecks,
  draft: Draft,
): void {
  const { section, isTls, port } = listener;
  const required = section.get("require_certificate");
  const identity = identityLineOf(section);
  if (required?.isTrue !== true) {
    if (isTls)
      identity?.addVerdict(
        "opener",
        "mosquitto refused every client of this listener, because it asked for no certificate; add require_certificate true, or remove this line",
      );
    return;
  }
  if (!isTls && section.all("enable_proxy_protocol").length === 0) return;
  if (checks.needsPassword)
    required.addVerdict(
      "opener",
      "a node cannot require both a certificate and a password, so the password alone would let a client in; check the certificates at a proxy, or add use_identity_as_username true to go by the certificate alone",
    );
  else if (checks.importsPasswords)
    required.addVerdict(
      "opener",
      `all ports have the same users, so those with a password would need no certificate at port ${port}; give them certificates and remove the password file, or check the certificates at a proxy`,
    );
  if (!isTls)
    required.addVerdict(
      "dropped",
      "a node reads no certificate from a PROXY header; let the proxy pass TLS through, or give the clients passwords",
    );
  else if (identity === undefined && (checks.needsPassword || !checks.allowsAnonymous)) {
    // With `tls-client-ca`, the node would let a client in with the certificate alone, which mosquitto did not.
    if (!checks.needsPassword)
      required.addVerdict(
        "differs",
        "no certificate logs in, since the listener takes no user from it; add use_identity_as_username true",
      );
    for (const line of section.all("cafile", "capath", "crlfile"))
      line.addVerdict("dropped", `client certificates are not checked; see ${required.place}`);
  } else {
    takeClientCa(conf, listener, required, draft);
    if (!required.hasVerdict)
      required.addVerdict("carried", "no user has a password, so a client needs a certificate");
    sayOfUser(identity ?? required, checks);
  }
}

function sayOfUser(line: ConfLine, { hasAcl }: OtherChecks): void {
  if (line.option === "use_identity_as_username")
    line.addVerdict("carried", "the certificate's CN is the user, unless that user has a password");
  else if (line.option === "use_subject_as_username" && hasAcl)
    line.addVerdict(
      "opener",
      "the user is the certificate's CN here, not its subject, so other lines of the ACL would apply to it; write the CNs in the ACL, and set use_identity_as_username true",
    );
  else
    line.addVerdict(
      "differs",
      "the certificate's CN is the user here; grant the permissions to these names or to @users with jangada grant",
    );
}

function takeClientCa(conf: Conf, { section, port }: Listener, required: ConfLine, draft: Draft): void {
  const file = section.get("cafile");
  const folder = section.get("capath");
  const remedy = "put the authorities' certificates in one file, and set tls-client-ca to it";
  folder?.addVerdict("dropped", `a node reads no folder of authorities; ${remedy}`);
  if (file === undefined) {
    required.addVerdict("dropped", `there is no cafile, so no certificate logs in; ${remedy}`);
    return;
  }
  const path = conf.locate(file.value);
  const taken = draft.settings.get("tls-client-ca");
  if (taken !== undefined && taken !== path)
    file.addVerdict(
      "opener",
      `a node has one file of authorities, so port ${port} would accept those of ${taken} in place of these; give both listeners the same cafile`,
    );
  else if (authoritiesOfLine(conf, file) !== undefined) draft.set("tls-client-ca", path, file);
}
