// The npm package pg at a console; run by drivers.t.  Prints a line for each check:
// "ok NAME" or "not ok NAME: why".
'use strict';
const assert = require('assert');
const { Client } = require('pg');

const client = new Client();

async function sqlstate(text) {
  try {
    await client.query(text);
    return 'none';
  } catch (error) {
    return error.code;
  }
}

const checks = {
  async 'columns of a table'() {
    const { rows } = await client.query(
      'SELECT column_name, data_type FROM information_schema.columns WHERE table_name = $1 ORDER BY ordinal_position',
      ['lease_keys']);
    assert.deepStrictEqual(rows, [{ column_name: 'lease', data_type: 'bigint' }, { column_name: 'key', data_type: 'text' }]);
  },
  async 'parameters'() {
    const { rows } = await client.query('SELECT key, version FROM keys WHERE key > $1 AND version = $2', ['/app/a', 1]);
    // int8 is a string in JavaScript
    assert.deepStrictEqual(rows, [{ key: '/app/b', version: '1' }, { key: '/app/c', version: '1' }]);
  },
  async 'a named statement'() {
    for (const key of ['/app/a', '/app/b', '/app/c']) {
      const { rows } = await client.query({ name: 'one', text: 'SELECT key FROM keys WHERE key = $1', values: [key] });
      assert.deepStrictEqual(rows, [{ key }]);
    }
  },
  async 'types'() {
    const { rows } = await client.query("SELECT true AS b, 1.5::float8 AS f, ARRAY['a', 'b c'] AS l, now() AS t, NULL AS n");
    assert.ok(rows[0].t instanceof Date);
    delete rows[0].t;
    assert.deepStrictEqual(rows, [{ b: true, f: 1.5, l: ['a', 'b c'], n: null }]);
  },
  async 'a key that app may not read'() {
    assert.deepStrictEqual((await client.query('SELECT key FROM keys WHERE key = $1', ['/other'])).rows, []);
  },
  async 'an error'() {
    assert.strictEqual(await sqlstate('SELECT * FROM nothing'), '42P01');
  },
  async 'a write without the right to it'() {
    assert.strictEqual(await sqlstate("PUT '/other' 'x'"), '42501');
  },
};

async function main() {
  await client.connect();
  for (const [name, check] of Object.entries(checks)) {
    try {
      await check();
      console.log('ok ' + name);
    } catch (error) {
      console.log('not ok ' + name + ': ' + String(error.message).replace(/\n/g, ' '));
    }
  }
  await client.end();
}

main();
