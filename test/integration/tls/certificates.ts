/** Creates the certificates that the tests need, including kinds that `jangada certs` refuses to make. */
import "reflect-metadata";
import { createPrivateKey, generateKeyPairSync, type KeyObject, webcrypto } from "node:crypto";
import { isIP } from "node:net";
import * as x509 from "@peculiar/x509";

export interface Pair {
  readonly cert: string;
  readonly key: string;
}

interface Wish {
  readonly by?: Pair;
  readonly isCa?: boolean;
  readonly names?: readonly string[];
  /** The start and end of the validity, in days from now. */
  readonly days?: readonly [number, number];
  readonly keys?: { readonly publicKey: KeyObject; readonly privateKey: KeyObject };
  readonly usage?: "serverAuth";
}

export const DAY_MS = 86_400_000;
const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };

export async function certify(subject: string, wish: Wish = {}): Promise<Pair> {
  const { by, isCa = by === undefined, names, days = [-1, 90], usage } = wish;
  const { publicKey, privateKey } = wish.keys ?? generateKeyPairSync("ec", ALGORITHM);
  const key = String(privateKey.export({ type: "pkcs8", format: "pem" }));
  const signer = createPrivateKey(by?.key ?? key).export({ type: "pkcs8", format: "der" });
  const alternatives = names?.map((value) => ({ type: isIP(value) ? "ip" : "dns", value }) as const);
  const made = await x509.X509CertificateGenerator.create({
    subject,
    issuer: by === undefined ? subject : new x509.X509Certificate(by.cert).subjectName,
    notBefore: new Date(Date.now() + days[0] * DAY_MS),
    notAfter: new Date(Date.now() + days[1] * DAY_MS),
    publicKey: new x509.PublicKey(String(publicKey.export({ type: "spki", format: "pem" }))),
    signingKey: await webcrypto.subtle.importKey("pkcs8", signer, ALGORITHM, false, ["sign"]),
    signingAlgorithm: ALGORITHM,
    extensions: [
      new x509.BasicConstraintsExtension(isCa),
      ...(alternatives ? [new x509.SubjectAlternativeNameExtension(alternatives)] : []),
      ...(usage ? [new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage[usage]])] : []),
    ],
  });
  return { cert: `${made.toString("pem")}\n`, key };
}

export const root = await certify("CN=root");
export const middle = await certify("CN=middle", { by: root, isCa: true });
export const server = await certify("CN=first", { by: middle, names: ["127.0.0.1", "*.broker.test"] });
