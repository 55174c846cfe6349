// Names the callee in "not a function". ../build/patches.rs inserts this file into quickjs.c, whose internals it needs.
// It reads the bytecode only after a call has failed, so successful calls cost nothing.

// Whether the value that was pushed just before `at` is the callee of the call that ends at `end`.
static bool is_callee(const uint8_t *at, const uint8_t *end) {
    for (int above = 0; at < end;) {
        const JSOpCode *info = &short_opcode_info(*at);
        int count = info->fmt == OP_FMT_npop ? get_u16(at + 1) : info->fmt == OP_FMT_npopx ? *at - OP_call0 : 0;
        if (at + info->size == end)
            return (info->fmt == OP_FMT_npop || info->fmt == OP_FMT_npopx) && above == count + (*at == OP_call_constructor);
        if (*at != OP_dup && above < info->n_pop + count) return false;
        above += info->n_push - info->n_pop - count;
        // Any one path through the arguments will do, so only unconditional jumps are taken.
        int step = *at == OP_goto8 ? 1 + get_i8(at + 1) : *at == OP_goto16 ? 1 + get_i16(at + 1) : info->size;
        if (step <= 0 || *at == OP_goto) return false;
        at += step;
    }
    return false;
}

static bool reads_name(const uint8_t *at) { return at && (*at == OP_get_var || *at == OP_get_field || *at == OP_get_field2); }

static JSValue throw_not_callable(JSContext *ctx) {
    JSStackFrame *frame = ctx->rt->current_stack_frame;
    JSFunctionBytecode *code = frame ? JS_GetFunctionBytecode(frame->cur_func) : NULL;
    const uint8_t *at = code ? code->byte_code_buf : NULL, *previous = NULL;
    for (; at && at < frame->cur_pc; previous = at, at += short_opcode_info(*at).size) {
        if (!reads_name(at) || !is_callee(at + short_opcode_info(*at).size, frame->cur_pc)) continue;
        char owner[ATOM_GET_STR_BUF_SIZE], name[ATOM_GET_STR_BUF_SIZE];
        bool has_owner = *at != OP_get_var && reads_name(previous);
        return JS_ThrowTypeError(ctx, "%s%s%s is not a function",
                                 has_owner ? JS_AtomGetStr(ctx, owner, sizeof owner, get_u32(previous + 1)) : "",
                                 has_owner ? "." : "", JS_AtomGetStr(ctx, name, sizeof name, get_u32(at + 1)));
    }
    return JS_ThrowTypeError(ctx, "not a function");
}
