/** Reads the `crlfile` of each listener that requires client certificates. */
import { X509Certificate } from "node:crypto";
import type { CertificateId } from "../../../base/access/model.ts";
import { readCertificateId } from "../../../services/security/certificate-ids.ts";
import { readCrlFile } from "../../certs/crl.ts";
import type { Conf } from "../conf/read-conf.ts";
import { type Draft, fileOfLine } from "./draft.ts";
import type { Listener } from "./listeners.ts";
import { authoritiesOfLine } from "./tls-files.ts";

/** Returns the certificates to revoke. Call it after `planAuth`, which decides whether certificates log in. */
export function planRevocations(conf: Conf, listeners: readonly Listener[], draft: Draft): CertificateId[] {
  if (!draft.settings.has("tls-client-ca")) return [];
  return listeners.flatMap(({ section, isTls }) => {
    const line = section.get("crlfile");
    if (line === undefined || !isTls || !section.get("require_certificate")?.isTrue) return [];
    const path = conf.locate(line.value);
    const lists = fileOfLine(line, () => readCrlFile(path, path));
    if (lists === undefined) return [];
    line.addVerdict(
      "differs",
      "the import revokes its certificates in the cluster, but a node does not read the file again; run jangada certs revoke --crl FILE for each new CRL",
    );
    const ca = section.get("cafile");
    for (const pem of (ca && authoritiesOfLine(conf, ca)) ?? []) {
      const { subject } = readCertificateId(new X509Certificate(pem).raw);
      if (!lists.some(({ issuer }) => issuer === subject))
        line.addVerdict(
          "opener",
          `mosquitto refused the certificates that ${JSON.stringify(subject)} has issued, because this file has no CRL of that authority; append its CRL`,
        );
    }
    return lists.flatMap(({ certificates }) => certificates);
  });
}
