// The program that sdks/conformance/README.md describes, on top of this SDK.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"reflect"
	"strings"
	"sync"
	"time"

	"example.com/crdtmesh"
)

const system = "conformance"

type operations [][]any

// on applies operations to a state by calling its methods.
func on(state any, done operations) error {
	for _, operation := range done {
		name := operation[0].(string)
		method := reflect.ValueOf(state).MethodByName(strings.ToUpper(name[:1]) + name[1:])
		arguments := make([]reflect.Value, len(operation)-1)
		for i, argument := range operation[1:] {
			kind := method.Type().In(i)
			if number, isNumber := argument.(float64); isNumber && number == float64(int64(number)) {
				argument = int64(number) // JSON has no integers
			}
			if !reflect.TypeOf(argument).AssignableTo(kind) {
				return fmt.Errorf("%s: expected a %s, got %v", name, kind, argument)
			}
			arguments[i] = reflect.ValueOf(argument)
		}
		for _, result := range method.Call(arguments) {
			if err, isError := result.Interface().(error); isError {
				return err
			}
		}
	}
	return nil
}

// replicated is an actor with the actions `do` and `spoil`.
func replicated[S crdtmesh.State](name string, state func() S, read func(S) any) *crdtmesh.ActorType[S] {
	actor := crdtmesh.NewActor(name, state)
	actor.Handle("do", func(_ context.Context, s S, done operations) (any, error) {
		err := on(s, done)
		return read(s), err
	})
	actor.Handle("spoil", func(_ context.Context, s S, done operations) error {
		return errors.Join(on(s, done), errors.New("spoiled"))
	})
	return actor
}

type lines struct {
	Lines []string `json:"lines"`
}

func notes(name string) *crdtmesh.ActorType[*crdtmesh.Opaque[lines]] {
	actor := crdtmesh.NewActor(name, crdtmesh.Own[lines])
	actor.Handle("write", func(_ context.Context, s *crdtmesh.Opaque[lines], text string) ([]string, error) {
		s.Value.Lines = append(s.Value.Lines, text)
		return s.Value.Lines, nil
	})
	actor.Handle("spoil", func(_ context.Context, s *crdtmesh.Opaque[lines], text string) error {
		s.Value.Lines = append(s.Value.Lines, text)
		return errors.New("spoiled")
	})
	actor.Handle("long", func(_ context.Context, _ *crdtmesh.Opaque[lines], count int) (string, error) {
		return strings.Repeat("x", count), nil
	})
	actor.Handle("close", func(ctx context.Context, s *crdtmesh.Opaque[lines], fails bool) ([]string, error) {
		crdtmesh.TurnOf(ctx).Delete()
		if fails {
			return nil, errors.New("spoiled")
		}
		return s.Value.Lines, nil
	})
	return actor
}

type refusal struct {
	Reason  string         `json:"reason"`
	Message string         `json:"message"`
	Values  map[string]any `json:"values"`
}

type purchase struct {
	Item  string `json:"item"`
	Count int    `json:"count,omitempty"`
}

func plain() crdtmesh.Hosted {
	actor := crdtmesh.NewActor("plain", crdtmesh.Stateless)
	actor.Handle("work", func(ctx context.Context, _ *crdtmesh.None, value any) (any, error) {
		crdtmesh.TurnOf(ctx).Progress(0.5, "half")
		time.Sleep(workTime)
		return value, nil
	})
	actor.Handle("echo", func(_ context.Context, _ *crdtmesh.None, value any) (any, error) { return value, nil })
	actor.Handle("fail", func(_ context.Context, _ *crdtmesh.None, message string) error { return errors.New(message) })
	actor.Handle("refuse", func(_ context.Context, _ *crdtmesh.None, asked refusal) error {
		return crdtmesh.Refuse(asked.Reason, asked.Message, asked.Values)
	})
	actor.Handle("panic", func(context.Context, *crdtmesh.None) error { panic("out of here") })
	actor.Handle("wait", func(ctx context.Context, _ *crdtmesh.None, seconds float64) (string, error) {
		select {
		case <-time.After(time.Duration(seconds * float64(time.Second))):
			return "waited", nil
		case <-ctx.Done():
			return "", ctx.Err()
		}
	})
	actor.Handle("long", func(_ context.Context, _ *crdtmesh.None, count int) (string, error) {
		return strings.Repeat("x", count), nil
	})
	actor.Handle("price", func(_ context.Context, _ *crdtmesh.None, wanted purchase) (float64, error) {
		return float64(len(wanted.Item) * max(wanted.Count, 1)), nil
	})
	return actor
}

type command struct {
	ID          int        `json:"id"`
	Do          string     `json:"do"`
	Actor       string     `json:"actor"`
	Action      string     `json:"action"`
	Argument    any        `json:"argument"`
	Timeout     float64    `json:"timeout"`
	CancelAfter float64    `json:"cancel_after"`
	OperationID string     `json:"operation_id"`
	Session     string     `json:"session"`
	Key         string     `json:"key"`
	Type        string     `json:"type"`
	Operations  operations `json:"operations"`
	Count       int        `json:"count"`
	Name        string     `json:"name"`
	TTL         float64    `json:"ttl"`
	Wait        *float64   `json:"wait"`
	Keys        []string   `json:"keys"`
	Call        bool       `json:"call"`
	Value       any        `json:"value"`

	Template string `json:"template"`
	Line     string `json:"line"`

	Job  string `json:"job"`
	Cron string `json:"cron"`
	Zone string `json:"zone"`

	Delay   *float64 `json:"delay"`
	Topic   string   `json:"topic"`
	Message any      `json:"message"`
	Waits   bool     `json:"waits"`

	Metadata map[string]string `json:"metadata"`
	Expected json.RawMessage   `json:"expected"`
	AtOnce   int               `json:"at_once"`
}

type program struct {
	mesh     *crdtmesh.Mesh
	host     *crdtmesh.Host
	mutex    sync.Mutex
	sessions map[string]*crdtmesh.Session
	watches  map[string]func() (*crdtmesh.Entry, error, bool)
	locks    map[string]*heldLock
}

func (p *program) do(asked command) (any, error) {
	ctx := context.Background()
	state := p.mesh.State(system, asked.Key)
	switch asked.Do {
	case "call":
		return p.call(ctx, asked)
	case "everywhere":
		found, err := crdtmesh.Everywhere[any](ctx, p.mesh.Actor(system, asked.Actor), asked.Action, asked.Argument)
		values := []any{}
		for _, answer := range found {
			values = append(values, answer.Value)
			err = errors.Join(err, answer.Err)
		}
		return values, err
	case "job":
		return p.job(ctx, asked)
	case "status":
		return p.status(ctx, asked)
	case "spawn", "stop_actor", "delete_actor", "read", "await_line":
		return p.instance(ctx, asked)
	case "rerun":
		return p.rerun(ctx, asked)
	case "result":
		return crdtmesh.Result[any](ctx, p.mesh.Job(asked.Job))
	case "kept", "retry", "drop", "schedule":
		return p.kept(ctx, asked)
	case "send":
		options := []crdtmesh.CallOption{}
		if asked.Delay != nil {
			options = append(options, crdtmesh.After(time.Duration(*asked.Delay*float64(time.Second))))
		}
		return nil, crdtmesh.Send(ctx, p.mesh.Actor(system, asked.Actor), asked.Action, asked.Argument, options...)
	case "subscribe":
		for message, err := range crdtmesh.Subscribe[any](ctx, p.mesh, system, asked.Topic) {
			return map[string]any{"value": message.Value, "publisher": message.Publisher.String()}, err
		}
	case "publish":
		return nil, p.mesh.Publish(ctx, system, asked.Topic, asked.Message, asked.Waits)
	case "consume":
		for message, err := range crdtmesh.Consume[any](ctx, p.mesh, system, asked.Topic, asked.Name) {
			if err == nil {
				err = message.Accept(nil)
			}
			publisher := ""
			if message.Publisher != (crdtmesh.Actor{}) {
				publisher = message.Publisher.String()
			}
			return map[string]any{"value": message.Value, "publisher": publisher}, err
		}
	case "create_subscription":
		return p.mesh.CreateSubscription(ctx, system, asked.Topic, asked.Name)
	case "unsubscribe":
		return p.mesh.Unsubscribe(ctx, system, asked.Topic, asked.Name)
	case "many":
		return nil, p.many(ctx, asked)
	case "get":
		return valueOf(state.Get(ctx, asked.Type, p.terms(asked)...))
	case "update":
		done := []crdtmesh.Operation{}
		for _, operation := range asked.Operations {
			for i, argument := range operation {
				if number, isNumber := argument.(float64); isNumber {
					operation[i] = int64(number)
				}
			}
			done = append(done, crdtmesh.Op(operation[0].(string), operation[1:]...))
		}
		return valueOf(state.Update(ctx, asked.Type, done, p.terms(asked)...))
	case "delete":
		return state.Delete(ctx, asked.Type)
	case "swap":
		return swap(ctx, state, asked)
	case "lock":
		return p.lock(ctx, asked)
	case "unlock":
		return nil, p.unlock(asked.Name)
	case "lose":
		return nil, <-p.lockOf(asked.Name).ended
	case "sync":
		return nil, p.mesh.Sync(ctx)
	case "ticket":
		return p.mesh.Ticket(ctx, crdtmesh.TicketTerms{Keys: asked.Keys, Call: asked.Call})
	case "watch":
		next, _ := iter.Pull2(state.Watch(ctx, asked.Type))
		p.mutex.Lock()
		p.watches[asked.Key] = next
		p.mutex.Unlock()
		return p.next(asked.Key)
	case "next":
		return p.next(asked.Key)
	case "leave":
		return nil, p.host.Leave(ctx)
	case "close":
		p.mesh.Close()
		return nil, nil
	}
	return nil, fmt.Errorf("no command %q", asked.Do)
}

func (p *program) call(ctx context.Context, asked command) (any, error) {
	if asked.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(asked.Timeout*float64(time.Second)))
		defer cancel()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if asked.CancelAfter > 0 {
		time.AfterFunc(time.Duration(asked.CancelAfter*float64(time.Second)), cancel)
	}
	options := []crdtmesh.CallOption{}
	if asked.OperationID != "" {
		options = append(options, crdtmesh.WithOperationID(asked.OperationID))
	}
	for name, text := range asked.Metadata {
		options = append(options, crdtmesh.WithMetadata(name, text))
	}
	return crdtmesh.Call[any](ctx, p.mesh.Actor(system, asked.Actor), asked.Action, asked.Argument, options...)
}

func (p *program) many(ctx context.Context, asked command) error {
	failures := make(chan error, asked.AtOnce)
	for range asked.AtOnce {
		go func() {
			var failure error
			for range asked.Count / asked.AtOnce {
				_, err := crdtmesh.Call[any](ctx, p.mesh.Actor(system, asked.Actor), asked.Action, asked.Argument)
				failure = errors.Join(failure, err)
			}
			failures <- failure
		}()
	}
	var failure error
	for range asked.AtOnce {
		failure = errors.Join(failure, <-failures)
	}
	return failure
}

func (p *program) next(key string) (any, error) {
	p.mutex.Lock()
	next := p.watches[key]
	p.mutex.Unlock()
	entry, err, _ := next()
	return valueOf(entry, err)
}

func (p *program) terms(asked command) []crdtmesh.StateOption {
	options := []crdtmesh.StateOption{crdtmesh.Once(asked.OperationID)}
	if asked.Session != "" {
		p.mutex.Lock()
		defer p.mutex.Unlock()
		if p.sessions[asked.Session] == nil {
			p.sessions[asked.Session] = &crdtmesh.Session{}
		}
		options = append(options, crdtmesh.In(p.sessions[asked.Session]))
	}
	return options
}

func valueOf(entry *crdtmesh.Entry, err error) (any, error) {
	if entry == nil {
		return nil, err
	}
	return entry.Value, err
}

func (p *program) answer(line []byte, out *json.Encoder) {
	asked := command{}
	if err := json.Unmarshal(line, &asked); err != nil {
		panic(err)
	}
	found, err := p.do(asked)
	answer := map[string]any{"id": asked.ID, "gives": found}
	if failure := (*crdtmesh.Error)(nil); errors.As(err, &failure) {
		answer = map[string]any{"id": asked.ID, "fails": map[string]any{
			"code": failure.Code, "outcome": failure.Outcome, "message": failure.Message, "reason": failure.Reason, "values": failure.Values,
		}}
	} else if err != nil {
		answer = map[string]any{"id": asked.ID, "fails": map[string]any{"code": "", "outcome": "", "message": err.Error()}}
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if err := out.Encode(answer); err != nil {
		panic(err)
	}
}

func main() {
	ctx := context.Background()
	address := crdtmesh.FromEnvironment()
	if os.Args[1] != "" {
		address = crdtmesh.At(os.Args[1])
	}
	mesh, err := crdtmesh.Connect(ctx, address)
	if err != nil {
		panic(err)
	}
	defer mesh.Close()
	host, err := mesh.Serve(ctx, system,
		replicated("pn", crdtmesh.PNCounter, func(s *crdtmesh.Counter) any { return s.Value() }),
		replicated("grow", crdtmesh.GCounter, func(s *crdtmesh.GrowingCounter) any { return s.Value() }),
		replicated("set", crdtmesh.ORSet[any], func(s *crdtmesh.Set[any]) any { return s.Values() }),
		replicated("register", crdtmesh.LWWRegister[any], func(s *crdtmesh.Register[any]) any { return s.Value() }),
		replicated("map", crdtmesh.LWWMap[any], func(s *crdtmesh.Map[any]) any {
			found := maps.Collect(s.All())
			return found
		}),
		replicated("flag", crdtmesh.EWFlag, func(s *crdtmesh.Flag) any { return s.Value() }),
		replicated("stock", crdtmesh.BoundedCounter, func(s *crdtmesh.Bounded) any { return s.Value() }),
		replicated("mirrored", crdtmesh.PNCounter, func(s *crdtmesh.Counter) any { return s.Value() }).WriteLevel("to(2)"),
		notes("notes"), notes("diary").Template(), notes("memo").Template().TTL(500*time.Millisecond),
		runner(), crowd(), basket(), clerk(), bell(), plain(), asker(), heard(), ticking())
	if err != nil {
		panic(err)
	}
	asked := program{
		mesh: mesh, host: host, sessions: map[string]*crdtmesh.Session{}, locks: map[string]*heldLock{},
		watches: map[string]func() (*crdtmesh.Entry, error, bool){},
	}
	out := json.NewEncoder(os.Stdout)
	fmt.Println(`{"ready": true}`)
	lines := bufio.NewReaderSize(os.Stdin, 1<<20)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		go asked.answer(line, out)
	}
}
