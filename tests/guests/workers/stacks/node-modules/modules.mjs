import assert from "node:assert";
import assertStrict from "node:assert/strict";
import asyncHooks from "node:async_hooks";
import buffer from "node:buffer";
import crypto from "node:crypto";
import diagnosticsChannel from "node:diagnostics_channel";
import events from "node:events";
import http from "node:http";
import module from "node:module";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import pathPosix from "node:path/posix";
import process from "node:process";
import punycode from "node:punycode";
import querystring from "node:querystring";
import stream from "node:stream";
import streamConsumers from "node:stream/consumers";
import streamPromises from "node:stream/promises";
import streamWeb from "node:stream/web";
import stringDecoder from "node:string_decoder";
import timers from "node:timers";
import timersPromises from "node:timers/promises";
import url from "node:url";
import util from "node:util";
import utilTypes from "node:util/types";
import zlib from "node:zlib";

export default {
  assert,
  "assert/strict": assertStrict,
  async_hooks: asyncHooks,
  buffer,
  crypto,
  diagnostics_channel: diagnosticsChannel,
  events,
  http,
  module,
  net,
  os,
  path,
  "path/posix": pathPosix,
  process,
  punycode,
  querystring,
  stream,
  "stream/consumers": streamConsumers,
  "stream/promises": streamPromises,
  "stream/web": streamWeb,
  string_decoder: stringDecoder,
  timers,
  "timers/promises": timersPromises,
  url,
  util,
  "util/types": utilTypes,
  zlib,
};
