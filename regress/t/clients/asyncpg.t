#!/usr/bin/python3
"""Debian's asyncpg at the console, with its pool."""
import asyncio
import os

import asyncpg

import claviger

import consoles

TAP = claviger.Tap()


async def use_pool():
    async with asyncpg.create_pool(min_size=1, max_size=1) as pool:
        async with pool.acquire() as connection:
            pid = connection.get_server_pid()
            await connection.execute("SET application_name = 'first'")
        TAP.equal(
            [
                await pool.fetchval('SELECT pg_backend_pid()'),
                await pool.fetchval('SHOW application_name'),
            ],
            [pid, ''],
            'the pool resets a connection and uses it again',
        )
        async with pool.acquire() as connection, connection.transaction():
            try:
                async with connection.transaction():
                    await connection.execute('SELECT * FROM nothing')
            except asyncpg.UndefinedTableError:
                pass
            TAP.equal(
                await connection.fetchval(
                    'SELECT value FROM keys WHERE key = $1', '/app/a'
                ),
                'one',
                'a transaction continues after an error in a nested one',
            )


def main():
    print('# asyncpg ' + asyncpg.__version__)
    console = consoles.Console()
    os.environ.update(console.environment())
    asyncio.run(use_pool())
    console.server.kill9()
    TAP.done()


main()
