/*
 * outqueue.c
 *    What a connection has still to send, and the one limit on it.
 *
 * A queue is a list of blocks.  A block never moves in memory, so the socket
 * can be given its bytes while more is written behind them.  Small messages are
 * copied into a block of their size; a large one keeps its memory, so that a
 * response of 200 MB is not held twice.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "net/outqueue.h"

/* a longer message keeps its memory */
#define COPY_MAX_BYTES (16 * 1024)
/* size of a block that outqueue_write() fills piece by piece */
#define BLOCK_BYTES (16 * 1024)

/* the limit on unsent bytes while the server is short of memory */
#define SHORTAGE_BYTES (256 * 1024)

struct OutBlock
{
	TAILQ_ENTRY(OutBlock) next;
	bool begins;   /* with the first byte of a message */
	uint8_t *data; /* room, or the memory of a large message */
	size_t len;
	size_t size;
	uint8_t room[];
};

/* see outbox_set_room() */
static size_t room_bytes = OUTBOX_MAX_BYTES;

static bool must_drain(const Outbox *box);
static OutBlock *add_block(OutQueue *queue, size_t size, bool begins);
static void put(OutQueue *queue, OutBlock *block, Bytes data);
static void drop(OutQueue *queue, OutBlock *block);
static void note_more(OutQueue *queue, size_t n);
static void note_less(OutQueue *queue, size_t n);

void
outqueue_init(OutQueue *queue, Outbox *box)
{
	*queue = (OutQueue) {.box = box};
	TAILQ_INIT(&queue->blocks);
}

void
outqueue_clear(OutQueue *queue)
{
	while (!TAILQ_EMPTY(&queue->blocks))
		drop(queue, TAILQ_FIRST(&queue->blocks));
	Assert(queue->bytes == 0 && queue->sent == 0);
}

void
outqueue_add(OutQueue *queue, Bytes prefix, Buf *message)
{
	bool is_copied = message->len <= COPY_MAX_BYTES;
	OutBlock *block =
		add_block(queue, prefix.len + (is_copied ? message->len : 0), true);

	Assert(prefix.len > 0 && message->mcx == NULL);
	put(queue, block, prefix);
	if (is_copied)
	{
		put(queue, block, buf_bytes(message));
		message->len = 0;
		return;
	}
	block = add_block(queue, 0, false);
	block->data = message->data;
	block->len = block->size = message->len;
	note_more(queue, block->len);
	buf_init(message, NULL);
}

void
outqueue_write(OutQueue *queue, Bytes data)
{
	OutBlock *last = TAILQ_LAST(&queue->blocks, OutBlocks);
	size_t n = last == NULL ? 0 : size_min(last->size - last->len, data.len);

	if (n > 0)
		put(queue, last, bytes_make(data.data, n));
	if (n < data.len)
		put(queue, add_block(queue, size_max(data.len - n, BLOCK_BYTES), false),
			bytes_make(data.data + n, data.len - n));
}

/* The message that has begun goes on to where the next one begins. */
void
outqueue_cut(OutQueue *queue)
{
	OutBlock *block = TAILQ_FIRST(&queue->blocks);

	if (queue->sent > 0)
		block = TAILQ_NEXT(block, next);
	while (block != NULL && !block->begins)
		block = TAILQ_NEXT(block, next);
	while (block != NULL)
	{
		OutBlock *next = TAILQ_NEXT(block, next);

		drop(queue, block);
		block = next;
	}
}

Bytes
outqueue_next(const OutQueue *queue)
{
	const OutBlock *first = TAILQ_FIRST(&queue->blocks);

	return first == NULL ?
			   BYTES_EMPTY :
			   bytes_make(first->data + queue->sent, first->len - queue->sent);
}

void
outqueue_take(OutQueue *queue, size_t n)
{
	OutBlock *first = TAILQ_FIRST(&queue->blocks);

	if (n == 0)
		return;
	Assert(first != NULL && n <= first->len - queue->sent);
	if (queue->must_move)
		queue->box->moved_ms = clock_coarse_ms();
	queue->sent += n;
	note_less(queue, n);
	if (queue->sent == first->len)
		drop(queue, first);
}

size_t
outqueue_read(OutQueue *queue, uint8_t *out, size_t size)
{
	size_t copied = 0;

	while (copied < size && queue->bytes > 0)
	{
		Bytes next = outqueue_next(queue);
		size_t n = size_min(next.len, size - copied);

		memcpy(out + copied, next.data, n);
		outqueue_take(queue, n);
		copied += n;
	}
	return copied;
}

size_t
outqueue_backlog(const OutQueue *queue)
{
	Outbox *box = queue->box;

	if ((likely(box->bytes < OUTBOX_MAX_BYTES) ||
		 (queue->bytes == 0 && box->bytes < 2 * OUTBOX_MAX_BYTES)) &&
		!must_drain(box))
		return queue->bytes;
	box->is_short = true;
	return SIZE_MAX;
}

/* ---- all queues of a connection ---- */

void
outbox_set_room(size_t bytes)
{
	Assert(bytes > 1 && bytes <= OUTBOX_MAX_BYTES);
	room_bytes = bytes;
}

bool
outbox_has_room(Outbox *box)
{
	if (likely(box->bytes < room_bytes) && !must_drain(box))
		return true;
	box->is_short = true;
	return false;
}

/* Half of the limit, so that waiting senders are not woken for each frame. */
bool
outbox_has_relief(Outbox *box)
{
	if (likely(!box->is_short) || box->bytes >= room_bytes / 2 ||
		must_drain(box))
		return false;
	box->is_short = false;
	return true;
}

/* Must the client read what it has before the connection produces more? */
static bool
must_drain(const Outbox *box)
{
	return unlikely(box->bytes >= SHORTAGE_BYTES) && mmgr_is_short();
}

/* ---- blocks ---- */

/* An empty block at the end of the queue, with room for size bytes. */
static OutBlock *
add_block(OutQueue *queue, size_t size, bool begins)
{
	OutBlock *block = xmalloc(sizeof(*block) + size);

	*block = (OutBlock) {.begins = begins, .size = size};
	block->data = block->room;
	TAILQ_INSERT_TAIL(&queue->blocks, block, next);
	return block;
}

/* Copy data into a block that has room for it. */
static void
put(OutQueue *queue, OutBlock *block, Bytes data)
{
	Assert(data.len <= block->size - block->len);
	if (data.len == 0)
		return;
	memcpy(block->data + block->len, data.data, data.len);
	block->len += data.len;
	note_more(queue, data.len);
}

/* Free a block, with what is unsent of it. */
static void
drop(OutQueue *queue, OutBlock *block)
{
	if (block == TAILQ_FIRST(&queue->blocks))
	{
		note_less(queue, block->len - queue->sent);
		queue->sent = 0;
	}
	else
		note_less(queue, block->len);
	TAILQ_REMOVE(&queue->blocks, block, next);
	if (block->data != block->room)
		free(block->data);
	free(block);
}

/* ---- the sums ---- */

/*
 * Count n more bytes in the queue and its outbox.  The first bytes that must
 * move start the clock of the send timeout.
 */
static void
note_more(OutQueue *queue, size_t n)
{
	Outbox *box = queue->box;

	if (queue->must_move && queue->bytes == 0 && box->nmoving++ == 0)
		box->moved_ms = clock_coarse_ms();
	queue->bytes += n;
	box->bytes += n;
}

/* Count n fewer bytes in the queue and its outbox. */
static void
note_less(OutQueue *queue, size_t n)
{
	Outbox *box = queue->box;

	if (n == 0)
		return;
	Assert(n <= queue->bytes && queue->bytes <= box->bytes);
	queue->bytes -= n;
	box->bytes -= n;
	if (queue->must_move && queue->bytes == 0)
		box->nmoving--;
}
