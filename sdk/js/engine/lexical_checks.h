// Removes the checks of `let` and `const` variables that are certainly initialised, so that they get the short
// instructions of `var`. ../build/patches.rs inserts this file into quickjs.c, whose internals it needs.

// A set of a function's first 64 variables.
typedef uint64_t Variables;
#define ALL_VARIABLES UINT64_MAX
// A function that needs more passes keeps its checks.
#define PASSES_MAX 16

// The variable that an instruction accesses. Empty if there is none, or if other code can reach it.
static Variables variable_of(JSFunctionDef *function, const uint8_t *at) {
    if (opcode_info[*at].fmt != OP_FMT_loc) return 0;
    int index = get_u16(at + 1);
    if (index >= 64 || index == function->this_var_idx || function->vars[index].is_captured) return 0;
    return (Variables)1 << index;
}

// The label that an instruction may jump to, or -1.
static int target_of(const uint8_t *at) {
    int format = opcode_info[*at].fmt;
    if (format == OP_FMT_atom_label_u8) return get_u32(at + 5);
    return format == OP_FMT_label && *at != OP_label ? get_u32(at + 1) : -1;
}

// The variables that are initialised after an instruction. `catch` and `gosub` count as ordinary branches, because a
// block only resets its own variables, which no code outside it can see.
static Variables initialised_after(JSFunctionDef *function, const uint8_t *at, Variables before, Variables *at_labels) {
    if (*at == OP_label) return before & at_labels[get_u32(at + 1)];
    if (*at == OP_goto) return ALL_VARIABLES;
    if (*at == OP_put_loc || *at == OP_set_loc) return before | variable_of(function, at);
    return *at == OP_set_loc_uninitialized ? before & ~variable_of(function, at) : before;
}

// Finds the variables that are initialised at every jump to each label. Returns false if it gives up.
static bool find_initialised(JSFunctionDef *function, Variables *at_labels) {
    const uint8_t *start = function->byte_code.buf, *end = start + function->byte_code.size;
    for (int label = 0; label < function->label_count; label++) at_labels[label] = ALL_VARIABLES;
    for (int pass = 0; pass < PASSES_MAX; pass++) {
        bool has_changed = false;
        Variables initialised = 0;
        for (const uint8_t *at = start; at < end; at += opcode_info[*at].size) {
            int label = target_of(at);
            if (label >= 0 && (at_labels[label] & ~initialised)) {
                at_labels[label] &= initialised;
                has_changed = true;
            }
            initialised = initialised_after(function, at, initialised, at_labels);
        }
        if (!has_changed) return true;
    }
    return false;
}

// Runs between `resolve_variables` and `resolve_labels`.
static void remove_lexical_checks(JSContext *ctx, JSFunctionDef *function) {
    if (function->has_eval_call || function->var_count == 0) return;
    Variables *at_labels = js_malloc_rt(ctx->rt, sizeof(Variables) * (function->label_count + 1));
    if (at_labels && find_initialised(function, at_labels)) {
        uint8_t *start = function->byte_code.buf, *end = start + function->byte_code.size;
        Variables initialised = 0, read_early = 0;
        for (uint8_t *at = start; at < end; at += opcode_info[*at].size) {
            Variables variable = variable_of(function, at);
            if (variable & initialised) {
                if (*at == OP_get_loc_check) *at = OP_get_loc;
                if (*at == OP_put_loc_check) *at = OP_put_loc;
            } else if (*at != OP_put_loc && *at != OP_set_loc && *at != OP_set_loc_uninitialized) {
                read_early |= variable;
            }
            initialised = initialised_after(function, at, initialised, at_labels);
        }
        // Only up to the first label: in a loop, this instruction also frees the value of the previous iteration.
        for (uint8_t *at = start; at < end && *at != OP_label; at += opcode_info[*at].size)
            if (*at == OP_set_loc_uninitialized && (variable_of(function, at) & ~read_early))
                memset(at, OP_nop, opcode_info[*at].size);
    }
    js_free_rt(ctx->rt, at_labels);
}
