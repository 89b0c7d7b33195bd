// Bearer tokens and TLS credentials. Errors never contain a secret.

import { closeSync, openSync, readSync } from "node:fs";
import { createSecureContext } from "node:tls";
import { describe, invalid } from "../errors.js";

const FILE_MAX_BYTES = 4 << 20;
/** Nodes limit all headers of a request to 16 KiB by default. */
const TOKEN_MAX_BYTES = 15 << 10;

/** PEM texts. Without `ca`, Node's default CAs apply. */
export interface Tls {
  ca?: string;
  cert?: string;
  key?: string;
}

export function readTls(cafile?: string, cert?: string, certKey?: string): Tls {
  if (certKey && !cert) throw invalid("certKey is set without cert: set both");
  const tls = {
    ca: cafile && readPem("cafile", cafile, "CERTIFICATE"),
    cert: cert && readPem("cert", cert, "CERTIFICATE"),
    key: cert && readPem("certKey", certKey ?? cert, "PRIVATE KEY"),
  };
  try {
    createSecureContext(tls);
  } catch (error) {
    throw invalid(`cannot use cert and certKey (${describe(error)}): pass a certificate and its own private key`);
  }
  return tls;
}

export function parseToken(name: string, value: unknown): string {
  const token = typeof value === "string" ? value.trim() : "";
  if (!/^[!#-&(-~]+$/.test(token) || token.length > TOKEN_MAX_BYTES) {
    throw invalid(
      `invalid ${name}: pass a string of 1 to ${TOKEN_MAX_BYTES} visible ASCII characters, without spaces or quotes`,
    );
  }
  return token;
}

export function readToken(path: string): string {
  return parseToken(`token in ${path}`, readText("tokenFile", path));
}

/** Reads a file or a pipe in UTF-8, or in UTF-16 with a byte order mark. */
export function readText(name: string, path: string): string {
  if (/-----BEGIN|^flotilla_[\da-f_.]{80,}$|^eyJ[\w.-]{40,}$/.test(path.trim())) {
    throw invalid(`invalid ${name}: pass the path of a file, not its content`);
  }
  const buffer = Buffer.allocUnsafe(FILE_MAX_BYTES + 1);
  let size = 0;
  let file;
  try {
    file = openSync(path, "r");
    for (let count = -1; count !== 0; size += count) count = readSync(file, buffer, size, buffer.length - size, null);
  } catch (error) {
    throw invalid(`cannot read ${name} ${path}: ${describe(error)}`);
  } finally {
    if (file !== undefined) closeSync(file);
  }
  if (size > FILE_MAX_BYTES) throw invalid(`${name} ${path} exceeds ${FILE_MAX_BYTES} bytes: check the path`);
  const bytes = buffer.subarray(0, size);
  return new TextDecoder(bytes[0] === 0xff && bytes[1] === 0xfe ? "utf-16le" : "utf-8").decode(bytes);
}

function readPem(name: string, path: string, label: string): string {
  const text = readText(name, path);
  if (!new RegExp(`-----BEGIN (RSA |EC |TRUSTED )?${label}-----`).test(text)) {
    throw invalid(`${name} ${path} contains no ${label.toLowerCase()}: pass an unencrypted PEM file`);
  }
  return text;
}
