/** A CA that is run with `openssl ca`, as in mosquitto's guides and in easy-rsa. Its serial numbers count from 1000. */
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { testDirectory } from "../../../support/cleanup.ts";
import type { Pair } from "../certificates.ts";

const CONFIG = `
[ca]
default_ca = own
[own]
database = index.txt
serial = serial
new_certs_dir = .
certificate = ca.pem
private_key = ca.key
default_md = sha256
default_days = 30
default_crl_days = 30
unique_subject = no
policy = any
[any]
organizationName = optional
commonName = supplied
[req]
distinguished_name = any
[client]
basicConstraints = CA:false
[authority]
basicConstraints = CA:true
`;
const NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -utf8 -config openssl.cnf";

export interface Issued extends Pair {
  readonly file: string;
  readonly serial: string;
}

export class OpensslCa {
  readonly folder = testDirectory("ca");
  readonly file = join(this.folder, "ca.pem");
  /** The CA's certificate as its parent issued it, or `null` for a root. */
  readonly issued: Issued | null;
  /** What a client sends after its own certificate. */
  readonly #chain: string;

  constructor(subject: string, parent?: OpensslCa) {
    for (const [name, text] of Object.entries({ "openssl.cnf": CONFIG, "index.txt": "", serial: "1000\n" }))
      writeFileSync(join(this.folder, name), text);
    this.issued = parent?.issue(subject, "authority") ?? null;
    this.#chain = this.issued?.cert ?? "";
    if (this.issued === null)
      this.run(`req -x509 ${NEW_KEY} -extensions authority -keyout ca.key -out ca.pem -subj`, subject);
    else {
      writeFileSync(this.file, readFileSync(this.issued.file));
      writeFileSync(join(this.folder, "ca.key"), this.issued.key);
    }
  }

  get pem(): string {
    return readFileSync(this.file, "utf8");
  }

  run(line: string, ...more: string[]): string {
    return execFileSync("openssl", [...line.split(" "), ...more], {
      cwd: this.folder,
      encoding: "utf8",
      stdio: "pipe",
    });
  }

  /** Issues a certificate. Its `cert` includes the intermediate CAs, and its `file` does not. */
  issue(subject: string, extensions = "client"): Issued {
    const serial = readFileSync(join(this.folder, "serial"), "utf8").trim();
    this.run(`req ${NEW_KEY} -keyout new.key -out new.csr -subj`, subject);
    this.run(`ca -batch -notext -utf8 -config openssl.cnf -in new.csr -extensions ${extensions}`);
    const file = join(this.folder, `${serial}.pem`);
    const key = readFileSync(join(this.folder, "new.key"), "utf8");
    return { cert: readFileSync(file, "utf8") + this.#chain, key, file, serial };
  }

  /** Revokes certificates, and returns the path of the new CRL. */
  crl(...revoked: readonly Issued[]): string {
    for (const { file } of revoked) this.run("ca -config openssl.cnf -revoke", file);
    this.run("ca -config openssl.cnf -gencrl -out crl.pem");
    return join(this.folder, "crl.pem");
  }
}
